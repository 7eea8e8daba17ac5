package logical

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"testing"
)

func viewOf(entries ...*Entry) *view {
	byID := make(map[uint64]*Entry)
	for _, e := range entries {
		byID[e.ID] = e
	}
	return newView(byID, nil)
}

// letters returns a one-letter name for each letter of s, or nil.
func letters(s string) []string { return append([]string(nil), strings.Split(s, "")...) }

func TestClientReachesOnlyItsOwnCluster(t *testing.T) {
	shop := &Entry{
		ID: 2, Name: "shop", Phase: active, ServerNames: letters("s"), ClientNames: letters("s"),
		FormerClientNames: letters("x"),
	}
	open := &Entry{
		ID: 3, Name: "open", Phase: active, ServerNames: letters("o"),
		FormerServerNames: letters("f"), FormerClientNames: letters("f"),
	}
	v := viewOf(shop, open, &Entry{ID: 4, Phase: creating, ClientNames: letters("c")},
		&Entry{ID: 1, Phase: deleted, ServerNames: letters("d"), ClientNames: letters("ds")},
		&Entry{ID: 5, Phase: deleted, ClientNames: letters("r"), Released: true})
	for name, c := range map[string]struct {
		port                    *Entry
		host, certificate, want string
	}{
		"an administrator":              {nil, "", "root", "root"},
		"a tenant on the root's port":   {nil, "", "s", "shop"},
		"a tenant on its own port":      {shop, "o", "s", "shop"},
		"a server name":                 {nil, "O", "", "open"},
		"another tenant's port":         {open, "", "s", "rejected"},
		"another tenant's server name":  {nil, "o", "s", "rejected"},
		"an unlisted certificate":       {shop, "", "root", "rejected"},
		"no certificate":                {nil, "s", "", "rejected"},
		"a revoked certificate":         {shop, "", "x", "rejected"},
		"a former server name":          {nil, "f", "", "rejected"},
		"a former client name":          {nil, "", "f", "rejected"},
		"the same, on an open port":     {open, "", "f", "open"},
		"an unfinished creation":        {nil, "", "c", "rejected"},
		"a deleted cluster's host name": {nil, "d", "", "rejected"},
		"a deleted cluster's client":    {nil, "", "d", "rejected"},
		"a released name":               {nil, "", "r", "root"},
	} {
		chains := [][]*x509.Certificate{{{Subject: pkix.Name{CommonName: c.certificate}}}}
		e, err := v.route(c.port, &tls.ConnectionState{ServerName: c.host, VerifiedChains: chains})
		got := "root"
		if err != nil {
			got = "rejected"
		} else if e != nil {
			got = e.Name
		}
		if got != c.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}

func TestWiderAccessRequiresAuthenticationInTheRoot(t *testing.T) {
	for change, widens := range map[string]bool{
		">": false, ">x": false, "x>x": false, "xy>x": false, "x>xy": true, "x>y": true, "x>": true,
	} {
		from, to, _ := strings.Cut(change, ">")
		old, next := &Entry{ClientNames: letters(from)}, &Entry{ClientNames: letters(to)}
		for _, b := range []bypass{{certificates: next.admitsMoreThan(old)}, {passwords: widens}} {
			if (b.check(false) != nil) != widens || b.check(true) != nil {
				t.Errorf("%s, %+v: %v; authenticated: %v", change, b, b.check(false), b.check(true))
			}
		}
	}
	for _, name := range []string{"", "root"} {
		if new(Entry).setNames(nil, []string{name}) == nil {
			t.Errorf("a tenant can take the client name %q from the root", name)
		}
	}
}

func TestInPlaceRestoreStaysClosed(t *testing.T) {
	for name, e := range map[string]*Entry{
		"in place": {Origin: 2},
		"copy":     {},
		"names":    {Origin: 2, ClientNames: letters("x")},
		"password": {Origin: 2, RootHash: []byte("x")},
	} {
		for i, hadAuth := range []bool{false, true, false} {
			if e.keepClosed(hadAuth); e.MustBeClosed != (i > 0 && name == "in place") {
				t.Errorf("%s, call %d: MustBeClosed is %t", name, i, e.MustBeClosed)
			}
		}
	}
}

func TestForbiddenOpenClusterIsNeverActivated(t *testing.T) {
	for _, c := range []struct {
		forbidden bool
		anonymous string // the members without authentication; a leads
		want      phase
	}{{true, "", active}, {true, "a", purged}, {true, "b", creating}, {false, "ab", active}} {
		e := &Entry{ID: 1, Phase: creating, Machines: letters("ab"), MustBeClosed: c.forbidden}
		o := observationOf(e, "up* up*")
		for _, s := range o.machines {
			own := s.Clusters[1]
			own.Member.Settled, own.Anonymous = true, strings.Contains(c.anonymous, s.name)
			s.Clusters[1] = own
		}
		if next := o.creationStep(1, ""); next != nil {
			e = next
		}
		if e.Phase != c.want {
			t.Errorf("%+v: the cluster is %s", c, e.Phase)
		}
	}
}

func TestPortOfADeletedClusterIsReserved(t *testing.T) {
	v := viewOf(&Entry{ID: 2, Name: "old", Phase: purged, Port: 1}, &Entry{ID: 3, Phase: purged},
		&Entry{ID: 4, Name: "released", Phase: deleted, Port: 2, Released: true})
	for _, c := range []struct {
		name, source string
		port         int
		allowed      bool
	}{
		{"new", "", 1, false}, {"old", "", 1, true}, {"new", "old", 1, true}, {"new", "2", 1, true},
		{"new", "", 2, true}, {"new", "other", 0, true},
	} {
		err := v.checkPortReuse(&Entry{Name: c.name, Port: c.port}, c.source)
		if (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
	if port := v.unusedPort(1); port != 3 {
		t.Errorf("the next automatic port is %d", port)
	}
}

func TestClusterWithAnInheritedPortCanBeRestored(t *testing.T) {
	for _, p := range []phase{active, deleted} {
		v := viewOf(&Entry{ID: 2, Name: "old", Phase: purged, Port: 1},
			&Entry{ID: 3, Name: "copy", Phase: p, Port: 1})
		if err := v.checkPortReuse(&Entry{Name: "copy", Port: 1}, "3"); err != nil {
			t.Errorf("%s: %v", p, err)
		}
	}
}

func TestPeerDismissesOnlyOutdatedMembers(t *testing.T) {
	for name, c := range map[string]struct {
		e            *Entry
		always, sole bool
	}{
		"unchanged":   {e: placed(active, "a")},
		"moving away": {e: placed(active, "a>bc")},
		"creating":    {e: placed(creating, "ab")},
		"rolled back": {e: placed(creating, "a").in(purged)},
		"replicated":  {placed(active, "ab"), false, true},
		"moved":       {placed(active, "b"), true, true},
		"deleted":     {placed(deleted, "a"), true, true},
	} {
		for sole, want := range map[bool]bool{false: c.always, true: c.sole} {
			if _, got := viewOf(c.e).dismissals("a", sole)[1]; got != want {
				t.Errorf("%s, sole %t: dismissed is %t", name, sole, got)
			}
		}
	}
}

func TestOnlySoleAndLeftBehindMembersMayBeReplaced(t *testing.T) {
	for _, left := range []bool{false, true} {
		g := &gate{env: env{name: "a", cfg: &Config{LeftBehind: left}}}
		for machines, want := range map[string]bool{"a": true, "abc": left, "b": false} {
			if got := g.mayBeReplaced(placed(active, machines)); got != want {
				t.Errorf("on %s, left behind %t: got %t", machines, left, got)
			}
		}
	}
}
