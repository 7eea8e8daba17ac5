// Campaign wins an election, and prints the number of writes that it took.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/client/session"
)

func main() {
	ctx := context.Background()
	c := must(client.Open(client.Config{Endpoints: os.Args[1:]}))
	s := must(session.Open(ctx, c, session.Config{}))
	before := must(c.Put(ctx, &pb.PutRequest{Key: []byte("before")}))
	must(s.Campaign(ctx, "primary", []byte("a")))
	after := must(c.Put(ctx, &pb.PutRequest{Key: []byte("after")}))
	fmt.Print(after.Header.Revision - before.Header.Revision - 1)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
