package main

import (
	"encoding/binary"
	"encoding/hex"
	"math/rand/v2"
	"strings"
	"sync/atomic"
)

// valueFields are the constant parts of a value. Each is followed by a random identifier.
var valueFields = strings.Fields(`"metadata":{"name":"checkout-service- ","namespace":"team-
	","labels":{"pod-template-hash":" "},"ownerReferences":[{"kind":"ReplicaSet","uid":"
	"}],"annotations":{"checksum/config":" "}},"spec":{"containers":[{"name":"app-
	","image":"registry.example.com/app@sha256: ","env":[{"name":"SESSION_ID","value":"
	"}],"volumeMounts":[{"readOnly":true,"name":"token- "}]}],"nodeName":"worker-
	"},"status":{"phase":"Running","containerID":"containerd://`)

// values generates distinct values that resemble JSON objects: field names that repeat, and
// identifiers that do not. They compress to between a fifth and two fifths of their size with
// DEFLATE. It is safe for concurrent use.
type values struct {
	seed  uint64
	count atomic.Uint64
}

func newValues(seed uint64) *values { return &values{seed: seed} }

// append appends the next value, of size bytes, to buf.
func (v *values) append(buf []byte, size int) []byte {
	var random rand.PCG
	random.Seed(v.seed, v.count.Add(1))
	end := len(buf) + size
	for field := 0; len(buf) < end; field++ {
		var id [12]byte
		binary.LittleEndian.PutUint64(id[:], random.Uint64())
		binary.LittleEndian.PutUint64(id[4:], random.Uint64())
		buf = append(hex.AppendEncode(buf, id[:]), valueFields[field%len(valueFields)]...)
	}
	return buf[:end]
}

// sharedValues supplies the built-in workloads, so that no run repeats the values of another.
var sharedValues = newValues(rand.Uint64())
