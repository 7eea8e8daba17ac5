package kubeobject

import (
	"bytes"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/internal/testutil/kubetest"
)

const (
	deletingJSON = `{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"}}`
	deletingCBOR = "\xd9\xd9\xf7\xa1\x51deletionTimestamp\x41t"
	storedHeader = "\x00k8s\x00crc!"
)

// recorded returns a value that kube-apiserver 1.38.0 has stored.
func recorded(t testing.TB, name string) string {
	value, err := os.ReadFile("testdata/" + name + ".bin")
	if err != nil {
		t.Fatal(err)
	}
	return string(value)
}

func isDeleting(value string) bool {
	put := &pb.PutRequest{Value: []byte(value)}
	return IsDeleting(put, put)
}

func padded(object string, size int) string {
	return strings.Repeat(" ", size-len(object)) + object
}

func TestDeletionTimestampInCompressedObjects(t *testing.T) {
	deleting := recorded(t, "deflated-configmap-deleting")
	// The timestamp in this value is part of the data, not of the metadata.
	const quoting = "k8s\x00\x12\x3d\x0a\x00\x12\x39" + deletingJSON
	for name, c := range map[string]struct {
		value string
		want  bool
	}{
		"protobuf":              {deleting, true},
		"protobuf, not deleted": {recorded(t, "deflated-configmap"), false},
		"protobuf, quoting":     {kubetest.Compress(quoting), false},
		"stored":                {storedHeader + string(decompress([]byte(deleting))), true},
		"stored, not deleted":   {recorded(t, "stored-configmap"), false},
		"JSON":                  {kubetest.Compress(padded(deletingJSON, 1000)), true},
		"CBOR":                  {kubetest.Compress(deletingCBOR), true},
		"CBOR, not deleted":     {recorded(t, "deflated-cbor"), false},

		"largest":   {kubetest.Compress(padded(deletingJSON, maxDecompressedBytes)), true},
		"too large": {kubetest.Compress(padded(deletingJSON, maxDecompressedBytes+1)), false},

		"unknown algorithm": {strings.Replace(deleting, "k8s\x01", "k8s\x02", 1), false},
		"truncated":         {deleting[:len(deleting)/2], false},
		"truncated header":  {deleting[:headerBytes-1], false},
		"overflowing size":  {deleting[:headerBytes] + strings.Repeat("\xff", 11), false},
	} {
		if got := isDeleting(c.value); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestDecompressionStopsAtTheDeclaredSize(t *testing.T) {
	frame := kubetest.Compress(strings.Repeat(" ", 8<<20))
	const sizeBytes = 4 // of the varint
	for name, value := range map[string][]byte{
		"true size":  []byte(frame),
		"false size": []byte(frame[:headerBytes] + "\x01" + frame[headerBytes+sizeBytes:]),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		decompress(value)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 1<<20 {
			t.Errorf("%s: allocated %d bytes", name, allocated)
		}
	}
}

func TestConcurrentDecompressionsAreLimited(t *testing.T) {
	value := recorded(t, "deflated-configmap-deleting")
	defer func(original chan struct{}) { decompressing = original }(decompressing)
	synctest.Test(t, func(t *testing.T) {
		decompressing = make(chan struct{}, cap(decompressing)) // only this one blocks durably
		for range maxDecompressing {
			decompressing <- struct{}{}
		}
		result := make(chan bool, 1)
		go func() { result <- isDeleting(value) }()
		synctest.Wait()
		if len(result) > 0 {
			t.Error("an object was decompressed beyond the limit")
		}
		<-decompressing
		<-result
	})
}

func TestOnlyASolePutIsDecompressed(t *testing.T) {
	put := &pb.PutRequest{Value: []byte(recorded(t, "deflated-configmap-deleting"))}
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{}}}
	type ops = []*pb.RequestOp
	for name, c := range map[string]struct {
		req  proto.Message
		want bool
	}{
		"cached resource":   {&pb.TxnRequest{Success: ops{write}}, true},
		"uncached resource": {&pb.TxnRequest{Success: ops{write}, Failure: ops{read}}, true},
		"two puts":          {&pb.TxnRequest{Success: ops{write, write}}, false},
		"a put in each branch": {
			&pb.TxnRequest{Success: ops{write}, Failure: ops{write}}, false,
		},
	} {
		if got := IsDeleting(c.req, put); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func FuzzIsDeleting(f *testing.F) {
	deleting := recorded(f, "deflated-configmap-deleting")
	for _, value := range []string{
		deleting, string(decompress([]byte(deleting))), recorded(f, "stored-configmap"),
		deletingJSON, deletingCBOR,
	} {
		f.Add([]byte(value))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		if isDeleting(string(value)) && !IsCore(value) &&
			!bytes.Contains(value, []byte("deletionTimestamp")) {
			t.Errorf("%q is not a Kubernetes object", value)
		}
		if isDeleting(storedHeader+string(value)) != HasDeletionTimestamp(value) {
			t.Errorf("a frame changes the result for %q", value)
		}
	})
}
