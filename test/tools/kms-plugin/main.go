// A KMS v2 plugin for tests, served by Kubernetes' own module. Usage: kms-plugin ENDPOINT STATE_FILE
//
// It reads the state file for each call, so a test can rotate keys or cause an outage while the plugin runs.
package main

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"k8s.io/kms/pkg/service"
	"k8s.io/kms/pkg/util"
)

// The nonce is binary, and Decrypt fails unless the client returns it unchanged.
const nonceAnnotation = "nonce.kms.keelson.test"

type state struct {
	// The last one encrypts.
	KeyIDs []string `json:"keyIds"`
	// If not empty, the service behind the plugin fails with this error.
	Outage string `json:"outage"`
	// Plugins with different secrets have different keys under the same IDs.
	Secret string `json:"secret"`
}

type plugin struct{ stateFile string }

func (p plugin) load() (s state) {
	content, err := os.ReadFile(p.stateFile)
	if err == nil {
		err = json.Unmarshal(content, &s)
	}
	if err != nil {
		log.Fatal(err)
	}
	return s
}

func (s state) currentID() string { return s.KeyIDs[len(s.KeyIDs)-1] }

func (s state) cipherOf(keyID, uid string) (cipher.AEAD, error) {
	switch {
	case uid == "":
		return nil, errors.New("the request has no uid")
	case s.Outage != "":
		return nil, errors.New(s.Outage)
	case !slices.Contains(s.KeyIDs, keyID):
		return nil, fmt.Errorf("unknown key %s", keyID)
	}
	key := sha256.Sum256([]byte(s.Secret + keyID))
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

func (p plugin) Status(context.Context) (*service.StatusResponse, error) {
	s := p.load()
	health := "ok"
	if s.Outage != "" {
		health = s.Outage
	}
	return &service.StatusResponse{Version: "v2", Healthz: health, KeyID: s.currentID()}, nil
}

func (p plugin) Encrypt(_ context.Context, uid string, plaintext []byte) (*service.EncryptResponse, error) {
	s := p.load()
	aead, err := s.cipherOf(s.currentID(), uid)
	if err != nil {
		return nil, err
	}
	nonce := make([]byte, aead.NonceSize())
	rand.Read(nonce)
	// With this line, a test can search for the key in everything that the client writes.
	fmt.Printf("plaintext %x\n", plaintext)
	return &service.EncryptResponse{
		Ciphertext:  aead.Seal(nil, nonce, plaintext, nil),
		KeyID:       s.currentID(),
		Annotations: map[string][]byte{nonceAnnotation: nonce},
	}, nil
}

func (p plugin) Decrypt(_ context.Context, uid string, request *service.DecryptRequest) ([]byte, error) {
	aead, err := p.load().cipherOf(request.KeyID, uid)
	if err != nil {
		return nil, err
	}
	nonce := request.Annotations[nonceAnnotation]
	if len(nonce) != aead.NonceSize() {
		return nil, errors.New("the nonce annotation is missing")
	}
	return aead.Open(nil, nonce, request.Ciphertext, nil)
}

func main() {
	address, err := util.ParseEndpoint(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(service.NewGRPCService(address, 5*time.Second, plugin{os.Args[2]}).ListenAndServe())
}
