package tlsconfig

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"io/fs"
	"log/slog"
	"math/big"
	"os"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

func TestRewriteOfARevocationList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := certtest.NewAuthority(t, t.TempDir(), "ca")
		path := ca.Revoke("list", true, big.NewInt(1))
		list := revocations(path, slog.New(slog.DiscardHandler))
		first, err1 := os.ReadFile(path)
		second, err2 := os.ReadFile(ca.Revoke("second", true, big.NewInt(2)))
		if _, err := list.get(); errors.Join(err, err1, err2) != nil {
			t.Fatal(err, err1, err2)
		}
		both := slices.Concat(first, second)
		for _, written := range []int{0, len(first) / 2, len(both) - len(second)/2} {
			certtest.Replace(t, path, both[:written])
			time.AfterFunc(rewriteTimeout/2, func() { certtest.Replace(t, path, both) })
			if got, err := list.get(); err != nil || len(got.lists) != 2 {
				t.Fatalf("after %d bytes: got %v and %v, want both lists", written, got, err)
			}
		}

		if err := os.Rename(path, path+".away"); err != nil {
			t.Fatal(err)
		}
		for _, wait := range []time.Duration{rewriteTimeout, 0} {
			began := time.Now()
			if _, err := list.get(); !errors.Is(err, fs.ErrNotExist) || time.Since(began) != wait {
				t.Errorf("got %v after %v, want an error after %v", err, time.Since(began), wait)
			}
		}
		if err := os.Rename(path+".away", path); err != nil {
			t.Fatal(err)
		}
		if _, err := list.get(); err != nil {
			t.Error("the unchanged file is back, but:", err)
		}
	})
}

func TestVersion1RevocationList(t *testing.T) {
	ed25519 := pkix.AlgorithmIdentifier{Algorithm: asn1.ObjectIdentifier{1, 3, 101, 112}}
	issuer, now := pkix.Name{CommonName: "ca"}.ToRDNSequence(), time.Unix(1000, 0).UTC()
	revoked := []any{[]any{big.NewInt(7), now}}
	der, err := asn1.Marshal([]any{[]any{ed25519, issuer, now, revoked}, ed25519, asn1.BitString{}})
	if err != nil {
		t.Fatal(err)
	}
	got, err := ParseEntries(der)
	if _, found := got["7"]; err != nil || !found {
		t.Errorf("got %v and %v, want serial 7", got, err)
	}
	if _, err := ParseEntries(der[:len(der)-1]); err == nil {
		t.Error("a truncated list was accepted")
	}
}
