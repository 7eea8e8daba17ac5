package kubeobject

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"io"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// A compressed object is a frame of k8s.io/apiserver/pkg/storage/value/compression:
//
//	+-----------+---------------+-------------+------+
//	| "\x00k8s" | algorithm (1) | CRC-32C (4) | body |
//	+-----------+---------------+-------------+------+
const (
	headerBytes = len(compressedPrefix) + 1 + 4
	// With storedAlgorithm, the body is the object, which DEFLATE could not shrink.
	storedAlgorithm = 0
	// With deflateAlgorithm, it is the size of the object as a varint, and a raw DEFLATE stream.
	deflateAlgorithm = 1
)

const (
	// maxDecompressedBytes is the size of the largest object that the API server compresses.
	maxDecompressedBytes = 1472 << 10
	// maxDecompressing limits the decompressed objects in memory. No budget covers them, and each
	// may be a thousand times as large as its request.
	maxDecompressing = 4
)

// decompressing has an element for each decompressed object of the process.
var decompressing = make(chan struct{}, maxDecompressing)

// CompressedPut returns the put of a request that writes one compressed object and nothing else, as
// the API server does. It returns nil for any other request, which could otherwise demand hundreds
// of decompressions.
func CompressedPut(req proto.Message) *pb.PutRequest {
	put, _ := req.(*pb.PutRequest)
	if txn, ok := req.(*pb.TxnRequest); ok && len(txn.Success) == 1 {
		// An update may read the key if its compare fails.
		for _, op := range txn.Failure {
			if op.GetRequestRange() == nil {
				return nil
			}
		}
		put = txn.Success[0].GetRequestPut()
	}
	if !isCompressed(put.GetValue()) {
		return nil
	}
	return put
}

func isCompressed(value []byte) bool {
	return len(value) >= headerBytes && bytes.HasPrefix(value, []byte(compressedPrefix))
}

// Decompress returns the object in a decrypted value, whether or not that is compressed. It returns
// nil if the compression is malformed or unknown.
func Decompress(value []byte) []byte {
	if !isCompressed(value) {
		return value
	}
	return decompress(value)
}

// decompress returns the object in a frame for which isCompressed is true, or nil if the frame is
// malformed. It ignores the checksum, which would not stop a forgery.
func decompress(frame []byte) []byte {
	algorithm, body := frame[len(compressedPrefix)], frame[headerBytes:]
	if algorithm == storedAlgorithm {
		return body
	}
	size, n := binary.Uvarint(body)
	if algorithm != deflateAlgorithm || n <= 0 || size > maxDecompressedBytes {
		return nil
	}
	object := make([]byte, size)
	if _, err := io.ReadFull(flate.NewReader(bytes.NewReader(body[n:])), object); err != nil {
		return nil
	}
	return object
}
