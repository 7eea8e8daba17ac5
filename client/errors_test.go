package client

import (
	"errors"
	"testing"
)

func TestShortCauseKeepsCertificateProblem(t *testing.T) {
	const failed = `connection error: desc = "transport: authentication handshake failed: `
	for wrapper, want := range map[string]string{
		"": "the client certificate c.crt expired at 2024-02-01T00:00:00Z: renew it",
		"tls: failed to verify certificate: x509: ": "certificate has expired or is not yet " +
			"valid: current time 2026-01-01T00:00:00Z is after 2024-02-01T00:00:00Z",
	} {
		if got := shortCause(errors.New(failed + wrapper + want + `"`)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
