package kubeobject

import (
	"fmt"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/kubetest"
)

func TestIdentify(t *testing.T) {
	const encrypted = "k8s:enc:aesgcm:v1:one:\x01\x02"
	widget := func(moreMetadata string) string {
		return kubetest.JSON("example.com/v1", "Widget", "shop", "w", moreMetadata)
	}
	cbor, proto := recorded(t, "deflated-cbor"), kubetest.Protobuf
	for _, c := range []struct{ key, value, want string }{
		{"/registry/configmaps/default/s", recorded(t, "stored-configmap"),
			"/registry/ configmaps default s"},
		{"/registry/namespaces/shop", proto("Namespace", "", "shop", ""),
			"/registry/ namespaces  shop"},
		{"/a/b/services/specs/shop/web", proto("Service", "shop", "web", ""),
			"/a/b/ services shop web"},
		{"/kubernetes.io/pods/shop/web", proto("Pod", "shop", "web", ""),
			"/kubernetes.io/ pods shop web"},
		{"/registry/ranges/serviceips", proto("RangeAllocation", "", "", ""),
			"/registry/ ranges  serviceips"},
		{"/registry/example.com/widgets/shop/w", widget(""),
			"/registry/ widgets.example.com shop w"},
		{"/live/example.com/widgets/shop/w", widget(""), "/live/ widgets.example.com shop w"},
		{"/a/example.com/widgets/shop/w", kubetest.Compress(widget(`,"managedFields":[]`)),
			"/a/ widgets.example.com shop w"},
		{"/a/example.com/widgets/default/w", cbor, "/a/ widgets.example.com default w"},
		{"/a/example.com/widgets/default/w", string(decompress([]byte(cbor))),
			"/a/ widgets.example.com default w"},
		{"/registry/networkpolicies/shop/p",
			kubetest.JSON("networking.k8s.io/v1", "NetworkPolicy", "shop", "p", ""),
			"/registry/ networkpolicies shop p"},
		{"/registry/secrets/shop/db", encrypted, "/registry/ secrets shop db"},
		{"/live/example.com/widgets/w", encrypted, "/live/ widgets.example.com  w"},
		{"/a/b/secrets/shop/db", encrypted, "/a/b/ secrets shop db"},

		// The keys of other applications.
		{"/registry/services/specs/shop/web", `{"host":"10.0.0.7"}`, ""},
		{"/registry/example.com/widgets/shop/w", widget(`,"resourceVersion":"7"`), ""},
		{"/registry/example.com/widgets/shop/w",
			`{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"name":"w",` +
				`"namespace":"shop","creationTimestamp":null}}`, ""},
		{"/registry/gitops/shop/w", widget(`,"managedFields":[]`), ""},
		{"/calico/resources/v3/projectcalico.org/ippools/default",
			kubetest.JSON("projectcalico.org/v3", "IPPool", "", "default", ""), ""},
		{"/backups/latest", proto("Pod", "shop", "web", ""), ""},
		{"/registry/pods/shop/web", "k8s\x00garbage", ""},
		{"token", encrypted, ""},
	} {
		o, ok := Identify(c.key, []byte(c.value), func(p string) bool { return p == "/live/" })
		got := ""
		if ok {
			got = fmt.Sprint(o.Resource.EtcdPrefix(), " ", o.Resource.Name(), " ", o.Namespace, " ",
				o.Name)
		}
		if got != c.want {
			t.Errorf("%s = %.40q: got %q, want %q", c.key, c.value, got, c.want)
		}
	}
}

func FuzzIdentify(f *testing.F) {
	cbor := decompress([]byte(recorded(f, "deflated-cbor")))
	for i := range 40 {
		f.Add("/registry/example.com/widgets/default/w", cbor[:len(cbor)-i])
	}
	f.Add("/a/b", []byte(cborPrefix+"\xbb\xff\xff\xff\xff\xff\xff\xff\xffcreationTimestamp"))
	f.Add("//a/", []byte(encryptedPrefix))
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		o, ok := Identify(key, value, func(string) bool { return true })
		rest := o.Name
		if o.Namespace != "" {
			rest = o.Namespace + "/" + o.Name
		}
		if ok && o.Resource.KeyPrefix+rest != key {
			t.Errorf("%q is identified as %+v", key, o)
		}
	})
}
