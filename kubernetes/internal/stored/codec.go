package stored

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/install"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/apiserver/pkg/server/options/encryptionconfig"
	"k8s.io/apiserver/pkg/storage/value"

	"github.com/kvorum/kvorum/internal/kv/kubeobject"
)

const (
	protobufPrefix = "k8s\x00"
	cborPrefix     = "\xd9\xd9\xf7"
)

// Codec decodes the values of one Kubernetes cluster. It is safe for concurrent use.
type Codec struct {
	Layout Layout
	// transformers is nil without an encryption configuration.
	transformers encryptionconfig.StaticTransformers
}

// NewCodec returns a Codec for the API server's --etcd-prefix and --encryption-provider-config. The
// file is optional. Connections to its KMS plugins stay open until ctx is done.
func NewCodec(ctx context.Context, prefix, encryptionFile string) (*Codec, error) {
	c := &Codec{Layout: Layout(strings.TrimSuffix("/"+strings.Trim(prefix, "/"), "/") + "/")}
	if encryptionFile == "" {
		return c, nil
	}
	config, err := encryptionconfig.LoadEncryptionConfig(ctx, encryptionFile, false, "")
	if err != nil {
		return nil, err
	}
	c.transformers = config.Transformers
	return c, nil
}

// Decode returns the object in a stored value. Its errors never contain a part of the value.
func (c *Codec) Decode(ctx context.Context, ref Ref, data []byte) (*Object, error) {
	data, err := c.decrypt(ctx, ref, data)
	if err != nil {
		return nil, err
	}
	data = kubeobject.Decompress(data)
	o := &Object{Ref: ref}
	switch {
	case bytes.HasPrefix(data, []byte(protobufPrefix)):
		err = o.decodeProtobuf(data)
	case bytes.HasPrefix(data, []byte(cborPrefix)):
		err = cbor.Unmarshal(data, &o.Object)
	case bytes.HasPrefix(data, []byte("{")):
		err = json.Unmarshal(data, &o.Object)
	default:
		err = yaml.Unmarshal(data, &o.Object) // with --storage-media-type=application/yaml
	}
	if runtime.IsNotRegisteredError(err) {
		return nil, errors.New("its kind or version is newer than this plugin: upgrade the plugin")
	}
	if err != nil || o.GetKind() == "" || o.GetName() == "" {
		return nil, errors.New("its value is in no encoding that this plugin can read")
	}
	return o, o.upgradeVersion()
}

func (c *Codec) decrypt(ctx context.Context, ref Ref, data []byte) ([]byte, error) {
	if !kubeobject.IsEncrypted(data) {
		return data, nil
	}
	header := bytes.SplitN(data, []byte(":"), 6) // k8s:enc:PROVIDER:VERSION:KEY:
	if len(header) < 6 {
		return nil, errors.New("its encryption header is malformed")
	}
	problem := fmt.Sprintf("it is encrypted with the %s key %q", header[2], header[4])
	if c.transformers == nil {
		return nil, fmt.Errorf("%s: specify --encryption-provider-config", problem)
	}
	// Authenticated encryption binds a value to its key.
	key := value.DefaultContext(c.Layout.Key(ref))
	transformer := c.transformers.TransformerForResource(ref.Resource)
	plain, _, err := transformer.TransformFromStorage(ctx, data, key)
	if err != nil {
		return nil, fmt.Errorf("%s (%w): specify an --encryption-provider-config that has this "+
			"key for %s", problem, err, ref.Resource)
	}
	return plain, nil
}

var crdTypes = sync.OnceValue(func() *runtime.Scheme {
	types := runtime.NewScheme()
	install.Install(types)
	return types
})

// upgradeVersion converts the two kinds that can be stored in a version that is no longer served.
func (o *Object) upgradeVersion() error {
	switch o.GetAPIVersion() {
	case "apiregistration.k8s.io/v1beta1":
		o.SetAPIVersion("apiregistration.k8s.io/v1") // the fields are the same
	case "apiextensions.k8s.io/v1beta1":
		// Versions convert only to and from the internal one.
		var crd runtime.Object = &o.Unstructured
		for _, version := range []schema.GroupVersion{
			apiextensions.SchemeGroupVersion, apiextensionsv1.SchemeGroupVersion,
		} {
			converted, err := crdTypes().ConvertToVersion(crd, version)
			if err != nil {
				return fmt.Errorf("its definition is invalid: %w", err)
			}
			crd = converted
		}
		return o.setContent(crd)
	}
	return nil
}

// setContent goes through JSON, so that numbers have the same types as in a response.
func (o *Object) setContent(typed runtime.Object) error {
	data, err := json.Marshal(typed)
	if err != nil {
		return err
	}
	return o.UnmarshalJSON(data)
}
