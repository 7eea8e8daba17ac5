package drills

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/kvorum/kvorum/lab/harness"
)

var tenantCount = flag.Int("tenants", 0, "number of logical clusters in TestRestoreManyTenants")

// TestRestoreManyTenants restores a secured root and its logical clusters from the archive alone,
// with one command for each machine. The clients stay the same throughout.
func TestRestoreManyTenants(t *testing.T) {
	if *tenantCount == 0 {
		t.Skip("takes minutes; pass -tenants=50")
	}
	d := newDrill(t, newEnvironment(t), installation{"", topology{3, 0}, secured | archive})
	d.tenantQuota = "16MiB"
	d.install()
	for i := range *tenantCount {
		name := fmt.Sprint("tenant-", i)
		d.CA.Issue(name, name)
		s := d.newStore(name, harness.Port(t), name)
		s.settings = []string{"--client-name=" + name}
		d.createTenant(s)
		d.populate(s)
	}
	d.recordContents()
	d.verifyArchive()
	began := time.Now()
	d.lose(d.Members...)
	d.restoreFromArchive()
	d.awaitHealthy()
	t.Logf("%d logical clusters are healthy %v after the loss", *tenantCount, time.Since(began))
	d.verify()
	for i, s := range d.tenants() {
		for _, m := range d.Members {
			if owner, err := d.readOwner(s.admin, m.ClientURL()); owner != s.name {
				t.Errorf("the certificate of %s reaches %q on %s: %v", s.name, owner, m.Name, err)
			}
			if owner, _ := d.readOwner(s.admin, d.endpoint(d.stores[i], m)); owner != "" &&
				owner != s.name {
				t.Errorf("the certificate of %s reaches %s on %s", s.name, owner, m.Name)
			}
		}
	}
}
