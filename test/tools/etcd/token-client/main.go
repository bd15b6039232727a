// Uses etcd's client with a token from a file, which it reads for each call.
// It keeps a lease alive, and prints each event under web/ until it gets the value "end".
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

type tokenFile string

func (path tokenFile) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	token, err := os.ReadFile(string(path))
	return map[string]string{"token": strings.TrimSpace(string(token))}, err
}

func (tokenFile) RequireTransportSecurity() bool { return false }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	ctx := context.Background()
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{os.Args[1]},
		DialOptions: []grpc.DialOption{grpc.WithPerRPCCredentials(tokenFile(os.Args[2]))},
		Logger:      zap.NewNop(),
	})
	check(err)
	lease, err := client.Grant(ctx, 60)
	check(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	check(err)
	go func() {
		for range renewals {
		}
		log.Fatal("the lease was lost")
	}()
	put, err := client.Put(ctx, "web/pod", "running", clientv3.WithLease(lease.ID))
	check(err)
	for response := range client.Watch(ctx, "web/", clientv3.WithPrefix(), clientv3.WithRev(put.Header.Revision)) {
		check(response.Err())
		for _, event := range response.Events {
			fmt.Println(string(event.Kv.Value))
			if string(event.Kv.Value) == "end" {
				_, err = client.KeepAliveOnce(ctx, lease.ID)
				check(err)
				return
			}
		}
	}
	log.Fatal("the watch was canceled")
}
