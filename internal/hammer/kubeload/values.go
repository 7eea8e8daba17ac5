package kubeload

import (
	"encoding/binary"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
)

// Object sizes in bytes.
const (
	leaseBytes = 900
	nodeBytes  = 25_000
	eventBytes = 700
	// MinPodBytes and MaxPodBytes bound the size of a pod, which is uniformly distributed.
	MinPodBytes, MaxPodBytes = 4_000, 15_000
)

// corpusBytes is far larger than a storage block, so neighboring values rarely overlap.
const corpusBytes = 4 << 20

// stampBytes is the length of the stamp at the start of a value.
const stampBytes = 8

// fields are strings that recur within and between Kubernetes objects.
var fields = strings.Fields(`
	"f:metadata":{"f:labels":{".":{}, "f:lastTransitionTime":{},"f:status":{},
	"f:imagePullPolicy":{},"f:name":{}, "f:resources":{".":{},"f:limits":{
	app.kubernetes.io/instance /var/run/secrets/kubernetes.io/serviceaccount
	registry.example.com/platform/ "f:valueFrom":{".":{}, node.kubernetes.io/unreachable
	ContainersReady k:{\"type\":\"PodScheduled\"} IfNotPresent kube-controller-manager
	topology.kubernetes.io/zone "f:terminationMessagePath":{}, containerd://`)

// corpus is text in which recurring fields alternate with random identifiers. It is read-only.
var corpus = sync.OnceValue(func() []byte {
	rng := rand.New(rand.NewPCG(1, 1))
	text := make([]byte, 0, corpusBytes+MaxPodBytes)
	for len(text) < corpusBytes {
		text = append(text, fields[rng.IntN(len(fields))]...)
		text = strconv.AppendUint(text, rng.Uint64(), 16)
	}
	return text
})

// AppendValue appends a value of the given size, between 8 bytes and 1 MiB, that starts with stamp.
// The rest is copied from a random position in a corpus that compresses about 4 to 1 with gzip.
func AppendValue(to []byte, rng *rand.Rand, size int, stamp int64) []byte {
	text := corpus()
	from := rng.IntN(len(text) - size)
	to = binary.BigEndian.AppendUint64(to, uint64(stamp))
	return append(to, text[from:from+size-stampBytes]...)
}

// stampOf returns the stamp of a value, or false if it has none, as in a delete event.
func stampOf(value []byte) (stamp int64, ok bool) {
	if len(value) < stampBytes {
		return 0, false
	}
	return int64(binary.BigEndian.Uint64(value)), true
}

// scatter is Knuth's multiplicative hash, which derives names and sizes from an object's number.
func scatter(n int) uint64 { return uint64(n+1) * 0x9e3779b97f4a7c15 }

// PodBytes returns the size of pod n.
func PodBytes(n int) int {
	return MinPodBytes + int(scatter(n)>>32%(MaxPodBytes-MinPodBytes+1))
}

// podsPerNamespace and podsPerDeployment group the pods.
const podsPerNamespace, podsPerDeployment = 1000, 20

// AppendPodName appends the namespace and name of pod n, such as
// "team-12/service-610-5d8f7c9b64-x7k2p". Each generation of a pod has a different name.
func AppendPodName(to []byte, n, generation int) []byte {
	to = append(appendNamespace(to, n/podsPerNamespace), "service-"...)
	to = append(strconv.AppendInt(to, int64(n/podsPerDeployment), 10), '-')
	to = append(strconv.AppendUint(to, scatter(n/podsPerDeployment)>>24, 16), '-')
	// Multiplying by a number that is coprime to the modulus keeps the suffixes distinct.
	const suffixes = 36 * 36 * 36 * 36 * 36
	replica := uint64(generation*podsPerDeployment + n%podsPerDeployment + 1)
	return strconv.AppendUint(to, replica*37_370_237%suffixes, 36)
}

func appendNamespace(to []byte, n int) []byte {
	return append(strconv.AppendInt(append(to, "team-"...), int64(n), 10), '/')
}

func appendNodeName(to []byte, n int) []byte {
	to = append(to, "ip-10"...)
	for shift := 16; shift >= 0; shift -= 8 {
		to = strconv.AppendInt(append(to, '-'), int64(n>>shift&0xff), 10)
	}
	return append(to, ".ec2.internal"...)
}
