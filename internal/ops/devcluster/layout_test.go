package devcluster

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestAutopilotOnlyInNewClusters(t *testing.T) {
	l, err := newLayout(1, 0, func(string) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	older := &layout{Layout: l.Layout}
	for _, flag := range []string{"--autopilot", "--kubernetes-shares"} {
		if !slices.Contains(serveArgs(l, "dir", 0, nil), flag) ||
			slices.Contains(serveArgs(older, "dir", 0, nil), flag) {
			t.Errorf("want %s in a new layout only", flag)
		}
	}
}

func TestLayoutTakesEtcdsPortsAndAvoidsTakenOnes(t *testing.T) {
	taken := map[string]bool{
		"127.0.0.1:2379": true, "127.0.0.1:22382": true, "127.0.0.1:22380": true,
	}
	free := func(address string) bool { return !taken[address] }
	l, err := newLayout(7, 0, free)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, n := range l.Nodes {
		got = append(got, strings.ReplaceAll(n.Name+" "+n.Client+" "+n.Peer, "127.0.0.1", ""))
	}
	want := "node1 :2381 :2382, node2 :22383 :22384, node3 :32379 :32380, node4 :42379 :42380, " +
		"node5 :52379 :52380, node6 :62379 :62380, node7 :2979 :2980"
	if text := strings.Join(got, ", "); text != want {
		t.Errorf("got  %s\nwant %s", text, want)
	}
	if _, err := newLayout(1, 0, func(string) bool { return false }); err == nil {
		t.Error("newLayout succeeded without a free port")
	}
}

func TestLayoutIsRemembered(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	if err := prepareDir(dir); err != nil {
		t.Fatal(err)
	}
	all := func(string) bool { return true }
	first, err := openLayout(dir, 0, 0, all)
	if err != nil {
		t.Fatal(err)
	}
	second, err := openLayout(dir, 0, 45000, all)
	if err != nil {
		t.Fatal(err)
	}
	a, _ := json.Marshal(first)
	b, _ := json.Marshal(second)
	if !bytes.Equal(a, b) || len(first.Nodes) != DefaultNodes {
		t.Errorf("first %s\nthen  %s", a, b)
	}
	for name, err := range map[string]error{
		"has 3 nodes, not 5": second1(openLayout(dir, 5, 0, all)),
		"is already in use": second1(openLayout(dir, 0, 0, func(a string) bool {
			return a != "127.0.0.1:22379"
		})),
	} {
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("got %v, want an error with %q", err, name)
		}
	}
}

// TestPortNote checks the message about members that are not on their expected ports.
func TestPortNote(t *testing.T) {
	l, err := newLayout(2, 45000, func(address string) bool { return address != "127.0.0.1:45001" })
	if err != nil {
		t.Fatal(err)
	}
	taken := []string{"127.0.0.1:45001"}
	where := "node1 listens on http://127.0.0.1:45002, node2 listens on http://127.0.0.1:45004"
	for i, c := range []struct {
		basePort int
		isNew    bool
		want     string
	}{
		{45000, true, "127.0.0.1:45001 already in use: " + where},
		{45000, false, "the cluster in d keeps its existing ports (--base-port applies only to a " +
			"new cluster): " + where},
		{0, false, ""},
	} {
		if got := l.portNote("d", c.basePort, c.isNew, taken); got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
	if l, err = newLayout(2, 45000, func(string) bool { return true }); err != nil {
		t.Fatal(err)
	}
	if got := l.portNote("d", 45000, false, nil); got != "" {
		t.Errorf("on the expected ports: %q", got)
	}
}

func second1(_ *layout, err error) error { return err }
