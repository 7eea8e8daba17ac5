package main

import (
	"fmt"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client"
)

func TestDeleteAndCompact(t *testing.T) {
	s := startServed(t, "http")
	conn, err := client.Open(client.Config{Endpoints: []string{s.client}})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for batch := range 15 { // revisions 2 to 16
		txn := new(pb.TxnRequest)
		for i := range 100 {
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: fmt.Appendf(nil, "a/%d/%d", batch, i)},
			}})
		}
		if _, err := conn.Txn(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range [][2]string{
		{"put b kept", "OK"},
		{"del a/ --prefix --compact --prev-kv", "cannot be combined"},
		{"del typo/ --prefix --compact", "0\nThis cannot be undone"},
		{"get a/ --prefix --count-only --rev 2", "100\n"},
		{"del a/ --prefix --compact", "1500\n"}, // 1,000, 499 and 1 keys
		{"get b --rev 19", "has been compacted"},
		{"get b --rev 20", "kept"},
	} {
		r := runLine(t, "", append(strings.Fields(step[0]), "--endpoints="+s.client)...)
		if !strings.Contains(r.out+r.errOut, step[1]) {
			t.Errorf("%s: want %q, got %v", step[0], step[1], r)
		}
	}
}

func TestDeletionThatAutopilotWouldDiscardIsAnnounced(t *testing.T) {
	s := startServed(t, "http", "--autopilot", "--quota-backend-bytes=1000000")
	run := func(input string, args ...string) (warned bool) {
		t.Helper()
		r := runLine(t, input, append(args, "--endpoints="+s.client)...)
		if r.status != 0 {
			t.Fatalf("%s: %v", args[0], r)
		}
		return strings.Contains(r.errOut, "cannot be undone")
	}
	for _, key := range []string{"a", "b", "c"} {
		run("", "put", key, "v")
	}
	if run("", "del", "a") {
		t.Error("a warning although the database is nearly empty")
	}
	run("", "put", "large", strings.Repeat("x", 900_000))
	if !run("", "del", "b") || !run("then\ndel c\n", "txn") {
		t.Error("no warning although the current keys nearly fill the quota")
	}
}
