package stored

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	"k8s.io/apiserver/pkg/storage/value"
)

func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func TestLayout(t *testing.T) {
	for key, want := range map[string]string{
		"/r/pods/shop/a.b":             "pods/a.b -n shop",
		"/r/deployments/shop/web":      "deployments.apps/web -n shop",
		"/r/services/specs/shop/web":   "services/web -n shop",
		"/r/services/endpoints/shop/w": "endpoints/w -n shop",
		"/r/minions/n1":                "nodes/n1",
		"/r/events/shop/e":             "events/e -n shop",
		"/r/ingress/shop/i":            "ingresses.networking.k8s.io/i -n shop",
		"/r/example.com/services/s":    "services.example.com/s",
		"/r/a.k8s.io/nodes/shop/n":     "nodes.a.k8s.io/n -n shop",
		"/r/futures/shop/f":            "futures/f -n shop",
		"/r/ranges/serviceips":         "",
		"/r/health":                    "",
		"/r/services/x":                "",
		"/r/pods/a/b/c":                "",
		"/other/pods/shop/a":           "",
	} {
		ref, ok := Layout("/r/").Parse(key)
		if ok != (want != "") || (ok && (ref.String() != want || Layout("/r/").Key(ref) != key)) {
			t.Errorf("%s: got %v, %v, want %q", key, ref, ok, want)
		}
	}
}

func envelope(kind string, raw []byte) []byte {
	unknown := runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: "v1", Kind: kind}, Raw: raw}
	return append([]byte(protobufPrefix), must(unknown.Marshal())...)
}

func compress(plain []byte) []byte {
	out := bytes.NewBuffer(binary.AppendUvarint([]byte("\x00k8s\x01crc."), uint64(len(plain))))
	w := must(flate.NewWriter(out, flate.BestSpeed))
	must(w.Write(plain))
	must(0, w.Close())
	return out.Bytes()
}

func codecWithKey(t testing.TB, name string) *Codec {
	file := filepath.Join(t.TempDir(), "encryption.yaml")
	key := base64.StdEncoding.EncodeToString([]byte(strings.Repeat(name, 32)[:32]))
	must(0, os.WriteFile(file, fmt.Appendf(nil, `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: %s, secret: %s}]}}]}]
`, name, key), 0o600))
	return must(NewCodec(t.Context(), "registry/", file))
}

var secretRef = Ref{Resource: Secrets, Namespace: "shop", Name: "db"}

// encodings returns one Secret in each encoding, with and without compression.
func encodings() (all [][]byte) {
	secret := core.Secret{ObjectMeta: metav1.ObjectMeta{Name: "db", Generation: 7}}
	content := map[string]any{
		"apiVersion": "v1", "kind": "Secret",
		"metadata": map[string]any{"name": "db", "generation": 7},
	}
	for _, plain := range [][]byte{
		envelope("Secret", must(secret.Marshal())),
		append([]byte(cborPrefix), must(cbor.Marshal(content))...),
		[]byte(`{"apiVersion":"v1","kind":"Secret","metadata":{"name":"db","generation":7},"x":"` +
			"\u007f\"}\n"),
	} {
		all = append(all, plain, compress(plain))
	}
	return all
}

func TestDecodeEveryEncoding(t *testing.T) {
	codec := codecWithKey(t, "old")
	for i, plain := range encodings() {
		encrypted := must(codec.transformers.TransformerForResource(Secrets).TransformToStorage(
			t.Context(), plain, value.DefaultContext("/registry/secrets/shop/db")))
		for _, data := range [][]byte{plain, encrypted} {
			o, err := codec.Decode(t.Context(), secretRef, data)
			if err != nil || o.GetKind() != "Secret" || o.GetGeneration() != 7 {
				t.Errorf("encoding %d: got %v, %v", i, o, err)
			}
		}
		for _, other := range []*Codec{codecWithKey(t, "new"), {Layout: codec.Layout}} {
			_, err := other.Decode(t.Context(), secretRef, encrypted)
			if err == nil || !strings.Contains(err.Error(), `the aesgcm key "old"`) {
				t.Errorf("encoding %d without its key: %v", i, err)
			}
		}
	}
}

func TestStoredCRDIsConverted(t *testing.T) {
	o, err := (&Codec{}).Decode(t.Context(), CRDRef(schema.ParseGroupResource("ws.example.com")),
		[]byte(`{"apiVersion":"apiextensions.k8s.io/v1beta1","kind":"CustomResourceDefinition",
		"metadata":{"name":"ws.example.com"},"spec":{"versions":[{"name":"v1","served":true}],
		"subresources":{"status":{}}}}`))
	if err != nil {
		t.Fatal(err)
	}
	got := string(must(o.MarshalJSON()))
	if o.Version() != "v1" || !strings.Contains(got, `"subresources":{"status":{}}}]`) {
		t.Errorf("got %s", got)
	}
}

func TestNewerFieldsSurviveAnEdit(t *testing.T) {
	field := func(number protowire.Number, parts ...[]byte) []byte {
		return wireField{number, protowire.BytesType, bytes.Join(parts, nil)}.appendTo(nil)
	}
	newer := field(999, []byte("newer"))
	container := func(name string) []byte { return must((&core.Container{Name: name}).Marshal()) }
	spec := func(node string) []byte {
		known := must((&core.PodSpec{NodeName: node}).Marshal())
		return field(2, field(2, container("a")), field(2, container("b"), newer), known)
	}
	raw := append(field(1, must((&metav1.ObjectMeta{Name: "p"}).Marshal())), spec("old")...)
	o := must((&Codec{}).Decode(t.Context(), Ref{}, envelope("Pod", raw)))
	edited := o.DeepCopy()
	edited.Object["spec"].(map[string]any)["nodeName"] = "new"
	body, mediaType, err := o.Encode(edited)
	if o.Unknown != string(newer) || err != nil || mediaType != runtime.ContentTypeProtobuf ||
		!bytes.Contains(body, spec("new")) {
		t.Errorf("got %q as %s with the unknown fields %q, %v", body, mediaType, o.Unknown, err)
	}
}

func FuzzDecode(f *testing.F) {
	for _, data := range encodings() {
		f.Add(data)
	}
	f.Add([]byte("k8s:enc:aesgcm:v1:old:"))
	codec := codecWithKey(f, "old")
	f.Fuzz(func(t *testing.T, data []byte) {
		o, err := codec.Decode(t.Context(), secretRef, data)
		if err == nil && (o.GetName() == "" || o.DeepCopy().GetKind() == "") {
			t.Errorf("accepted %v", o)
		}
	})
}
