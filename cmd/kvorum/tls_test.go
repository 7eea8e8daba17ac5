package main

import (
	"crypto/tls"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
)

// startServed starts a member with additional flags. scheme is the scheme of its client URL.
func startServed(t *testing.T, scheme string, more ...string) *served {
	t.Helper()
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	for i, arg := range s.args {
		s.args[i] = strings.Replace(arg, "--listen-client-urls=http:",
			"--listen-client-urls="+scheme+":", 1)
	}
	s.args = append(s.args, more...)
	s.start(t)
	return s
}

func TestServeTLS(t *testing.T) {
	dir := t.TempDir()
	ca := certtest.NewAuthority(t, dir, "ca")
	own, alice, bob := ca.Issue("server", "server", "127.0.0.1"), ca.Issue("alice", "alice"),
		ca.Issue("bob", "bob")
	s := startServed(t, "https", "--cert-file="+own.Cert, "--key-file="+own.Key,
		"--trusted-ca-file="+ca.File, "--client-cert-auth",
		"--client-crl-file="+ca.Revoke("crl", true, bob.Serial))
	with := func(p certtest.Pair) []string {
		return []string{
			"--endpoints=https://" + s.client, "--cacert=" + ca.File, "--cert=" + p.Cert,
			"--key=" + p.Key,
		}
	}
	if r := runLine(t, "", append([]string{"put", "k", "v"}, with(alice)...)...); r.status != 0 {
		t.Fatal(r)
	}
	if r := runLine(t, "", append([]string{"status"}, with(alice)...)...); r.status != 0 {
		t.Error(r)
	}
	if r := runLine(t, "", append([]string{"get", "k"}, with(bob)...)...); r.status == 0 {
		t.Error("a client with a revoked certificate can read")
	}
	s.log.await(t, "rejected connection on client endpoint", "is revoked")
	t.Setenv("ETCDCTL_CACERT", ca.File)
	t.Setenv("ETCDCTL_CERT", alice.Cert)
	t.Setenv("KVORUM_KEY", alice.Key)
	if r := runLine(t, "", "get", "k", "--endpoints="+s.client); r.out != "v" {
		t.Errorf("with TLS files from the environment: %v", r)
	}
	client, err := tlsconfig.Options{
		TrustedCAFile: ca.File, CertFile: alice.Cert, KeyFile: alice.Key,
	}.Client()
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: client()}}
	resp, err := web.Get("https://" + s.client + "/kv/k")
	if err != nil || resp.StatusCode != 200 {
		t.Errorf("HTTP over TLS: %v, %v", resp, err)
	} else {
		resp.Body.Close()
	}
}

// TestServeAutoTLS checks that a member generates client and peer certificates, and reuses them
// after a restart.
func TestServeAutoTLS(t *testing.T) {
	s := newServe(t, filepath.Join(t.TempDir(), "data"))
	for i := range s.args {
		s.args[i] = strings.Replace(s.args[i], "-urls=http:", "-urls=https:", 1)
	}
	s.args = append(s.args, "--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=3")
	s.start(t)
	if r := runLine(t, "", "put", "k", "v", "--insecure-skip-tls-verify",
		"--endpoints=https://"+s.client); r.status != 0 {
		t.Fatalf("%v\n%s", r, s.log)
	}
	dir := strings.TrimPrefix(s.args[1], "--data-dir=")
	before, err := os.ReadFile(filepath.Join(dir, "fixtures", "client", "cert.pem"))
	if err != nil {
		t.Fatal(err)
	}
	s.stop()
	<-s.result
	s.start(t)
	if after, err := os.ReadFile(filepath.Join(dir, "fixtures", "client",
		"cert.pem")); err != nil || string(after) != string(before) {
		t.Errorf("the certificate changed after a restart: %v", err)
	}
	// The certificate lists the member's address, so it can serve as its own CA.
	if r := runLine(t, "", "raftadmin", "--leader", "multi:///https://"+s.client, "state",
		"--cacert="+filepath.Join(dir, "fixtures", "client", "cert.pem")); !strings.Contains(r.out,
		"LEADER") {
		t.Errorf("raftadmin: %v", r)
	}
	if r := runLine(t, "", "get", "k",
		"--cacert="+filepath.Join(dir, "fixtures", "client", "cert.pem"),
		"--endpoints=https://"+s.client); r.out != "v" {
		t.Error(r)
	}
}

// TestServeClusterWithPeerTLS runs two members with mutual TLS, and checks that a peer with a
// revoked certificate is rejected.
func TestServeClusterWithPeerTLS(t *testing.T) {
	if runInSubprocess(t) {
		return
	}
	dir := t.TempDir()
	ca := certtest.NewAuthority(t, dir, "ca")
	spy := ca.Issue("spy", "member", "127.0.0.1")
	crl := ca.Revoke("crl", false, spy.Serial)
	peers := []string{freeAddress(t), freeAddress(t)}
	cluster := "--initial-cluster=a=https://" + peers[0] + ",b=https://" + peers[1]
	var members []*served
	for i, name := range []string{"a", "b"} {
		p := ca.Issue(name, "member", "127.0.0.1")
		s := &served{client: freeAddress(t), rest: freeAddress(t)}
		s.args = []string{
			"serve", "--name=" + name, "--data-dir=" + filepath.Join(dir, "data-"+name),
			"--listen-client-urls=http://" + s.client,
			"--listen-peer-urls=https://" + peers[i], "--listen-rest-urls=http://" + s.rest,
			cluster,
			"--peer-cert-file=" + p.Cert, "--peer-key-file=" + p.Key,
			"--peer-trusted-ca-file=" + ca.File, "--peer-client-cert-auth",
			"--peer-cert-allowed-cn=member", "--peer-crl-file=" + crl,
		}
		members = append(members, s)
	}
	started := make(chan struct{})
	go func() { members[0].start(t); close(started) }()
	members[1].start(t)
	<-started
	if r := runLine(t, "", "put", "k", "v", "--endpoints="+members[0].client); r.status != 0 {
		t.Fatal(r)
	}
	if r := runLine(t, "", "get", "k", "--endpoints="+members[1].client); r.out != "v" {
		t.Error(r)
	}
	client, err := tlsconfig.Options{
		TrustedCAFile: ca.File, CertFile: spy.Cert, KeyFile: spy.Key,
	}.Client()
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", peers[0], client())
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
		conn.Close()
	}
	if err == nil {
		t.Error("a peer with a revoked certificate was accepted")
	}
	members[0].log.await(t, "rejected connection on peer endpoint")
}

// TestJoinByTLS joins a cluster that does not require client certificates. Without
// --trusted-ca-file, the joining member must trust the peer CA.
func TestJoinByTLS(t *testing.T) {
	dir := t.TempDir()
	ca := certtest.NewAuthority(t, dir, "ca")
	p := ca.Issue("member", "member", "127.0.0.1")
	secure := strings.NewReplacer("-urls=http:", "-urls=https:")
	member := func(name string, more ...string) (*served, string) {
		s, peer := newMember(t, dir, name, append([]string{
			"--cert-file=" + p.Cert, "--key-file=" + p.Key, "--peer-cert-file=" + p.Cert,
			"--peer-key-file=" + p.Key, "--peer-trusted-ca-file=" + ca.File,
			"--peer-client-cert-auth",
		}, more...)...)
		for i := range s.args {
			s.args[i] = secure.Replace(s.args[i])
		}
		return s, strings.Replace(peer, "http:", "https:", 1)
	}
	a, peer := member("a")
	a.start(t)
	b, _ := member("b", "--join="+peer)
	b.start(t)
	t.Setenv("KVORUM_CACERT", ca.File)
	awaitVoters(t, a.client, 2)
}

func TestTLSFlagsAreChecked(t *testing.T) {
	dir := t.TempDir()
	ca := certtest.NewAuthority(t, dir, "ca")
	p := ca.Issue("p", "p", "127.0.0.1")
	for _, c := range [][2]string{
		{
			"--listen-client-urls=https://127.0.0.1:1",
			"no certificate is configured for https://127.0.0.1:1: set --cert-file and " +
				"--key-file, or generate one with --auto-tls",
		},
		{"--listen-peer-urls=https://127.0.0.1:1", "generate one with --peer-auto-tls"},
		{"--listen-metrics-urls=https://127.0.0.1:1",
			"client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure " +
				"url https://127.0.0.1:1"},
		{
			"--listen-client-urls=https://127.0.0.1:1 --cert-file=" + p.Cert,
			"certificate and key must be set together",
		},
		{
			"--listen-client-urls=https://127.0.0.1:1 --cert-file=gone --key-file=gone",
			"--cert-file and related flags",
		},
		{
			"--listen-peer-urls=https://127.0.0.1:1 --peer-cert-file=gone --peer-key-file=gone",
			"--peer-cert-file and related flags",
		},
		{"--tls-min-version=TLS1.3 --cipher-suites=TLS_AES_128_GCM_SHA256", "only TLS1.3"},
		{"--tls-min-version=TLS1.3 --tls-max-version=TLS1.2", "is greater than max version"},
		{"--auto-tls --client-cert-auth", "no client URL uses TLS"},
		{
			"--listen-client-urls=https://127.0.0.1:1 --auto-tls --self-signed-cert-validity=0",
			"must be from 1 to",
		},
	} {
		t.Chdir(t.TempDir())
		args := append([]string{
			"serve", "--listen-client-urls=http://" + freeAddress(t),
			"--listen-peer-urls=http://" + freeAddress(t),
		}, strings.Fields(c[0])...)
		r := runLine(t, "", args...)
		if r.status != exitUsage || !strings.Contains(r.errOut, c[1]) {
			t.Errorf("%s: want %q, got\n%v", c[0], c[1], r)
		}
	}
}

// TestServePlainAndTLSOnOnePort checks that one address serves both plaintext and TLS if it is
// listed with both schemes.
func TestServePlainAndTLSOnOnePort(t *testing.T) {
	s := startServed(t, "http", "--listen-metrics-urls=http://"+freeAddress(t),
		"--socket-reuse-address")
	s.stop()
	<-s.result
	s.args[2] = "--listen-client-urls=http://" + s.client + ",https://" + s.client
	s.args = append(s.args, "--auto-tls")
	s.start(t)
	if r := runLine(t, "", "put", "k", "v", "--endpoints=http://"+s.client); r.status != 0 {
		t.Error(r)
	}
	if r := runLine(t, "", "get", "k", "--endpoints=https://"+s.client,
		"--insecure-skip-tls-verify"); r.out != "v" {
		t.Error(r)
	}
	client, err := tlsconfig.Options{InsecureSkipVerify: true}.Client()
	if err != nil {
		t.Fatal(err)
	}
	web := &http.Client{
		Transport: &http.Transport{TLSClientConfig: client(), ForceAttemptHTTP2: true},
	}
	resp, err := web.Get("https://" + s.client + "/kv/k")
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != 200 || resp.ProtoMajor != 2 {
		t.Errorf("%s by %s", resp.Status, resp.Proto)
	}
	web.CloseIdleConnections()
}
