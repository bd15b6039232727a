// This file is added to a copy of k8s.io/apiserver, in which startKeelson replaces the call of embed.StartEtcd.

package testserver

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"
)

// keelson has the fields and methods of embed.Etcd and of its server that RunEtcd uses.
type keelson struct {
	Server *keelson

	t       testing.TB
	url     string
	client  http.Client
	process *os.Process
	logFile string
	ready   chan struct{}
	exited  chan struct{}
}

// flagsOf translates the settings that the tests change. Keelson syncs its log although they ask etcd not to.
func flagsOf(config *embed.Config) []string {
	flags := []string{
		"--data-dir=" + config.Dir,
		"--listen-client-urls=" + config.ListenClientUrls[0].String(),
		"--listen-peer-urls=" + config.ListenPeerUrls[0].String(),
		fmt.Sprint("--quota-backend-bytes=", config.QuotaBackendBytes),
	}
	if interval := config.WatchProgressNotifyInterval; interval != 0 {
		flags = append(flags, "--watch-progress-notify-interval="+interval.String())
	}
	if files := config.ClientTLSInfo; !files.Empty() {
		flags = append(flags, "--cert-file="+files.CertFile, "--key-file="+files.KeyFile, "--trusted-ca-file="+files.TrustedCAFile)
	}
	return flags
}

// clientTLS reads the certificate at once, because a test deletes it before Close needs it.
func clientTLS(config *embed.Config) (*tls.Config, error) {
	files := config.ClientTLSInfo
	result, err := files.ClientConfig()
	if err != nil || files.Empty() {
		return result, err
	}
	certificate, err := tls.LoadX509KeyPair(files.CertFile, files.KeyFile)
	return &tls.Config{RootCAs: result.RootCAs, Certificates: []tls.Certificate{certificate}}, err
}

// startKeelson runs TEST_SERVER. Its log, and its metrics at the end of the test, are left in TEST_SERVER_LOGS.
func startKeelson(t testing.TB, config *embed.Config) (*keelson, error) {
	tlsConfig, err := clientTLS(config)
	if err != nil {
		return nil, err
	}
	log, err := os.CreateTemp(os.Getenv("TEST_SERVER_LOGS"), "*.log")
	if err != nil {
		return nil, err
	}
	defer log.Close()
	command := exec.Command(os.Getenv("TEST_SERVER"), flagsOf(config)...)
	command.Stdout, command.Stderr = log, log
	// A test that panics or times out runs no cleanup.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		return nil, err
	}
	t.Log("Keelson logs to", log.Name())

	k := &keelson{
		t:       t,
		url:     config.ListenClientUrls[0].String(),
		client:  http.Client{Timeout: time.Minute, Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}},
		process: command.Process,
		logFile: log.Name(),
		ready:   make(chan struct{}),
		exited:  make(chan struct{}),
	}
	k.Server = k
	go func() {
		command.Wait()
		close(k.exited)
	}()
	for timeout := time.After(time.Minute); ; {
		if _, err = k.get("/readyz"); err == nil {
			close(k.ready)
			return k, nil
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-k.exited:
			return nil, fmt.Errorf("Keelson did not start: %v", command.ProcessState)
		case <-timeout:
			k.Stop()
			return nil, fmt.Errorf("Keelson is not ready: %w", err)
		}
	}
}

func (k *keelson) get(path string) ([]byte, error) {
	response, err := k.client.Get(k.url + path)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s: %s", path, response.Status)
	}
	return io.ReadAll(response.Body)
}

// Close fails the test if Keelson no longer responds.
func (k *keelson) Close() {
	defer k.Stop()
	metrics, err := k.get("/metrics")
	if err == nil {
		err = os.WriteFile(k.logFile+".metrics", metrics, 0o600)
	}
	if err != nil {
		k.t.Error("cannot save Keelson's metrics:", err)
	}
}

func (k *keelson) Stop() {
	k.process.Kill()
	<-k.exited
}

// Err has nothing to report, because Close notices a crash.
func (k *keelson) Err() <-chan error {
	none := make(chan error)
	close(none)
	return none
}

func (k *keelson) ReadyNotify() <-chan struct{} { return k.ready }
func (k *keelson) Cluster() *keelson            { return k }
func (k *keelson) ClientURLs() []string         { return []string{k.url} }
