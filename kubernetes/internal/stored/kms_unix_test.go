//go:build unix

package stored

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"k8s.io/apiserver/pkg/storage/value"
	kms "k8s.io/kms/apis/v2"
)

// reversingKMS is a KMS v2 plugin whose cipher reverses the bytes.
type reversingKMS struct {
	kms.UnimplementedKeyManagementServiceServer
}

func (reversingKMS) Status(context.Context, *kms.StatusRequest) (*kms.StatusResponse, error) {
	return &kms.StatusResponse{Version: "v2", Healthz: "ok", KeyId: "1"}, nil
}

func (reversingKMS) Encrypt(
	_ context.Context, r *kms.EncryptRequest,
) (*kms.EncryptResponse, error) {
	slices.Reverse(r.Plaintext)
	return &kms.EncryptResponse{Ciphertext: r.Plaintext, KeyId: "1"}, nil
}

func (reversingKMS) Decrypt(
	_ context.Context, r *kms.DecryptRequest,
) (*kms.DecryptResponse, error) {
	slices.Reverse(r.Ciphertext)
	return &kms.DecryptResponse{Plaintext: r.Ciphertext}, nil
}

func TestDecodeThroughKMS(t *testing.T) {
	dir := t.TempDir()
	socket, file := filepath.Join(dir, "kms"), filepath.Join(dir, "encryption.yaml")
	server, listener := grpc.NewServer(), must(net.Listen("unix", socket))
	kms.RegisterKeyManagementServiceServer(server, reversingKMS{})
	go func() { _ = server.Serve(listener) }()
	defer server.Stop()
	must(0, os.WriteFile(file, fmt.Appendf(nil, `apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{kms: {apiVersion: v2, name: vault, endpoint: %q}}]}]
`, "unix://"+socket), 0o600))

	// A second codec has no cached key, and so must call the plugin.
	writer := must(NewCodec(t.Context(), "/registry", file))
	encrypted := must(writer.transformers.TransformerForResource(Secrets).TransformToStorage(
		t.Context(), encodings()[0], value.DefaultContext("/registry/secrets/shop/db")))
	o, err := must(NewCodec(t.Context(), "/registry", file)).Decode(t.Context(), secretRef,
		encrypted)
	if err != nil || o.GetGeneration() != 7 {
		t.Errorf("got %v, %v", o, err)
	}
}
