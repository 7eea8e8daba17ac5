package kubetest

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
)

// Compress returns an encoded object in the API server's DEFLATE frame. The checksum is 0.
func Compress(object string) string {
	header := []byte("\x00k8s\x01\x00\x00\x00\x00")
	frame := bytes.NewBuffer(binary.AppendUvarint(header, uint64(len(object))))
	// The level is valid, and a buffer accepts every write.
	w, _ := flate.NewWriter(frame, flate.BestCompression)
	_, _ = w.Write([]byte(object))
	_ = w.Close()
	return frame.String()
}
