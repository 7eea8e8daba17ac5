package kubernetes

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"k8s.io/apimachinery/pkg/util/version"
)

const (
	protobufPrefix = "k8s\x00"

	encryptionConfig = `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [widgets.example.com, configmaps]
    providers: [{aesgcm: {keys: [{name: test, secret: %s}]}}]
`
	compressionConfig = `apiVersion: apiserver.config.k8s.io/v1alpha1
kind: StorageCompressionConfiguration
compressionResources:
  - resources: [widgets.example.com, configmaps, pods]
    algorithm: Deflate
    minSize: 64
`
)

// encoding is the way in which the API server stores objects. Those of built-in resources are in
// protobuf, and those of custom resources in JSON or CBOR.
type encoding struct{ cbor, compressed, encrypted bool }

var encodings = map[string]encoding{
	"json":                 {},
	"cbor":                 {cbor: true},
	"encrypted":            {encrypted: true},
	"compressed-json":      {compressed: true},
	"compressed-cbor":      {compressed: true, cbor: true},
	"compressed-encrypted": {compressed: true, encrypted: true},
}

// flags returns the flags of p's API server. It skips the test if that release lacks the encoding.
func (e encoding) flags(p *plane) (flags []string) {
	if e.cbor {
		flags = append(flags, "--feature-gates=CBORServingAndStorage=true")
	}
	if e.encrypted {
		key := base64.StdEncoding.EncodeToString(make([]byte, 32))
		file := p.file("encryption")
		must(p.t, os.WriteFile(file, fmt.Appendf(nil, encryptionConfig, key), 0o600))
		flags = append(flags, "--encryption-provider-config="+file)
	}
	if e.compressed {
		out, err := p.command(filepath.Join(*programs, "kube-apiserver"), []string{"--version"})
		must(p.t, err)
		release := version.MustParseMajorMinor(strings.Fields(out)[1]) // Kubernetes v1.38.0
		if release.LessThan(version.MajorMinor(1, 38)) {
			p.t.Skipf("Kubernetes %v does not compress objects", release)
		}
		file := p.file("compression")
		must(p.t, os.WriteFile(file, []byte(compressionConfig), 0o600))
		flags = append(flags, "--storage-compression-config="+file,
			"--min-compatibility-version="+release.String())
	}
	return flags
}

// customPrefix returns the first bytes of an encoded object of a custom resource.
func (e encoding) customPrefix() string {
	if e.cbor {
		return "\xd9\xd9\xf7"
	}
	return "{"
}

// prefix returns the first bytes of a stored object, given those of the encoded one.
func (e encoding) prefix(encoded string) string {
	switch {
	case e.encrypted:
		return "k8s:enc:"
	case e.compressed:
		return "\x00k8s\x01"
	}
	return encoded
}

// randomText returns text that compression shrinks to no less than half. size must be even.
func randomText(size int) string {
	random := make([]byte, size/2)
	rand.Read(random)
	return hex.EncodeToString(random)
}
