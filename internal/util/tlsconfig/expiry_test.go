package tlsconfig

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
)

func TestExpiriesOmitAnUnusedCA(t *testing.T) {
	dir := t.TempDir()
	used, unused := certtest.NewAuthority(t, dir, "used"), certtest.NewAuthority(t, dir, "spare")
	first, _ := os.ReadFile(unused.File)
	second, _ := os.ReadFile(used.File)
	certtest.Replace(t, used.File, append(first, second...))
	own := used.IssueDue("own", "own")
	all := NewExpiries(Options{CertFile: own.Cert, TrustedCAFile: used.File}).List(time.Now())
	if len(all) != 2 || !all[0].IsDue(time.Now()) || all[1].IsDue(time.Now()) ||
		all[1].Kind != KindCA || !strings.HasPrefix(all[1].Name, `"CN=used"`) {
		t.Error(all)
	}
}

func TestExpiriesOfClients(t *testing.T) {
	e, now := NewExpiries(Options{}), time.Unix(1e9, 0).UTC()
	present := func(name string, ageDays, leftDays int) {
		e.record([][]*x509.Certificate{{{
			Subject:   pkix.Name{CommonName: name},
			NotBefore: now.AddDate(0, 0, -ageDays), NotAfter: now.AddDate(0, 0, leftDays),
		}}}, now)
	}
	for i := range 2 * maxPresented {
		present(fmt.Sprint(i), 300, 31+i)
	}
	present("yearly", 300, 29)
	present("renewed", 300, 1)
	present("renewed", 0, 300)
	present("short-lived", 7, 3)
	present("short-lived and late", 9, 1)
	all := e.List(now)
	if len(all) != maxPresented || !strings.Contains(all[0].Name, "late") ||
		!strings.Contains(all[1].Name, "yearly") || !all[1].IsDue(now) || all[2].IsDue(now) {
		t.Error(all)
	}
	if first := e.Earliest(now.AddDate(0, 0, 2))[KindPresented]; !first.Equal(all[1].NotAfter) {
		t.Errorf("after the first has expired: %v", first)
	}
}
