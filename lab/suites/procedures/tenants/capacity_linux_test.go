package tenants

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/lab/harness"
)

// TestFullMachineWarns checks that all clusters that are created without a warning can write.
func TestFullMachineWarns(t *testing.T) {
	testrun.RequireFull(t)
	r := newRoot(t, harness.Config{Size: 1})
	r.start("--memory-budget=256MiB")
	value := make([]byte, 100<<10)
	_, _ = rand.Read(value) // never fails
	var ports []string
	for len(ports) < 100 {
		port := harness.Port(t)
		out, err := r.kvorum(fmt.Sprintf("cluster create t%s --port=%[1]s", port))
		if strings.Contains(out, "may run short of memory") {
			break
		}
		harness.Must(t, err)
		ports = append(ports, port)
	}
	t.Logf("%d clusters fit:\n%s", len(ports), r.succeeds("cluster machines", "MEMORY LEFT"))
	if len(ports) < 12 || len(ports) == 100 {
		t.Fatal("the memory of a cluster is misjudged")
	}
	for _, port := range ports {
		c := r.Connect(r.URL("127.0.0.1:" + port))
		for i := range 50 {
			_, err := c.Put(r.Ctx, fmt.Sprint(i), string(value))
			harness.Must(t, err)
		}
	}
	r.succeeds("put k v", "")
}
