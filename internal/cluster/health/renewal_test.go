package health

import "testing"

func TestCertificatesThatExpireTogether(t *testing.T) {
	var s Store
	var all Findings
	add := func(member, detail string) {
		o := Observation{Code: CertificateExpiring, Detail: detail}
		all = append(all, s.finding(Member{Name: member}, o))
	}
	for _, member := range []string{"a", "b", "c"} {
		add(member, "in server.crt, valid until Monday")
		add(member, "in peer.crt, valid until Monday")
	}
	add("c", "in peer-ca.crt, valid until Friday")
	all.AddRenewal("my prod")
	g := all.Group()[0]
	if len(g.Findings) != 2 || g.More != "5 more like this" {
		t.Fatalf("got %+v", g)
	}
	leaf, ca := g.Findings[0].Command, g.Findings[1].Command
	if leaf != "kvorum init 'my prod' --renew" || ca != "" {
		t.Errorf("the commands are %q for a leaf and %q for a CA", leaf, ca)
	}
}

func TestRemedyRunsAsTheServiceUser(t *testing.T) {
	for caller, want := range map[string]string{
		"root":   "cd /srv && runuser -u kvorum -- kvorum check config kvorum.yaml",
		"kvorum": "cd /srv && kvorum check config kvorum.yaml",
	} {
		m := Member{Name: "a", Setup: &Setup{File: "kvorum.yaml", Dir: "/srv", User: "kvorum"}}
		facts := Facts{Root: Store{Members: []Member{m}}}
		facts.SetCaller(caller)
		f := facts.Root.finding(facts.Root.Members[0], Observation{Code: RestartFails})
		if f.Command != want {
			t.Errorf("%s: got %q, want %q", caller, f.Command, want)
		}
	}
}
