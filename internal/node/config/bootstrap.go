package config

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/cluster/bootstrap"
	"github.com/kvorum/kvorum/internal/lifecycle"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// addEntry reads the bootstrap, discovery and join flags, unless the member already has data.
func (s *builder) addEntry() error {
	f := s.flags
	s.Entry.HadData = s.started
	// With --auto-join, a member that has data may find that it was removed.
	if s.started && !s.Entry.AutoJoin {
		return nil
	}
	var given []string
	if s.listsMembers() {
		given = append(given, "--initial-cluster")
	}
	for _, name := range []string{"discovery-endpoints", "discovery-srv", "discover"} {
		if f.Text(name) != "" {
			given = append(given, "--"+name)
		}
	}
	if f.Text("join") != "" {
		// Error messages recommend --join, so adding it to the existing flags must work.
		if len(given) > 0 {
			f.Warn("--join overrides the other bootstrap flags", "overridden", given)
		}
		return s.addJoin()
	}
	if len(given) > 1 {
		return usage.Errorf("multiple discovery or bootstrap flags are set, %s: choose one of them",
			strings.Join(given, " and "))
	}
	if domain := f.Text("discovery-srv"); domain != "" {
		s.Entry.SRV = &bootstrap.SRVCluster{
			Domain: domain, ServiceName: f.Text("discovery-srv-name"), Name: s.Server.Name,
			PeerURLs: s.Server.InitialCluster[s.Server.Name], Resolver: net.DefaultResolver,
		}
	}
	if err := errors.Join(s.addJoin(), s.addDiscovery()); err != nil {
		return err
	}
	return s.addExpect()
}

// addExpect reads --bootstrap-expect and --discover, which require each other.
func (s *builder) addExpect() error {
	f := s.flags
	n, text := f.Number("bootstrap-expect"), f.Text("discover")
	switch {
	case n == 0 && text == "":
		return nil
	case text == "":
		return usage.Errorf("--bootstrap-expect %d requires --discover: set it to a DNS name or "+
			"the peer addresses of the other members", n)
	case n == 0:
		return usage.Errorf("--discover %s requires --bootstrap-expect: set it to the number of "+
			"members of the new cluster", text)
	case n > bootstrap.MaxExpect:
		return usage.Errorf("invalid --bootstrap-expect %d: must be at most %d", n,
			bootstrap.MaxExpect)
	}
	own, err := url.Parse(s.Server.InitialCluster[s.Server.Name][0])
	if err != nil || netutil.IsSocket(own) {
		return usage.Errorf("--discover requires a peer URL with a host and port, but this "+
			"member has %s: set one with --initial-advertise-peer-urls", own)
	}
	source, err := bootstrap.ParseSource(text,
		bootstrap.Defaults{Scheme: own.Scheme, Port: own.Port()}, net.DefaultResolver)
	if err != nil {
		return usage.Errorf("--discover: %w", err)
	}
	s.Entry.Expect, s.Entry.Source = int(n), source
	return nil
}

// addStatefulSet reads --statefulset.
func (s *builder) addStatefulSet() error {
	f := s.flags
	name := f.Text("statefulset")
	if name == "" {
		return nil
	}
	if f.Text("discover") == "" {
		// The manifests that run etcd use this variable in their own scripts.
		if !f.GivenHere("statefulset") && lookUp(f.input.Environment, "ETCD_STATEFULSET") == name {
			f.Warn("ignoring ETCD_STATEFULSET, because --discover is not set")
			return nil
		}
		return usage.Errorf("--statefulset %s requires --discover: set it to dns:SERVICE, where "+
			"SERVICE is the headless service of the StatefulSet", name)
	}
	set, err := lifecycle.NewStatefulSet(name, s.Server.Name)
	if err != nil {
		return usage.Errorf("--statefulset %s: %w", name, err)
	}
	s.Set = set
	return nil
}

// addJoin reads --join and --join-user.
func (s *builder) addJoin() error {
	f := s.flags
	j := &s.Entry.Join
	for _, text := range f.List("join") {
		if !strings.Contains(text, "://") {
			text = "http://" + text
		}
		urls, err := netutil.ParseURLs(text)
		if err != nil {
			return usage.Errorf("--join: %w", err)
		}
		j.At = append(j.At, netutil.URLStrings(urls)...)
	}
	switch {
	case len(j.At) == 0 && f.Text("join") != "":
		return usage.Errorf("invalid --join %q: expected the client or peer URL of a member",
			f.Text("join"))
	case len(j.At) == 0 && f.Text("join-user") != "" && f.Text("discover") == "" &&
		!s.Entry.AutoJoin:
		return usage.Errorf("--join-user requires --join or --discover, or --auto-join")
	}
	j.User, j.Password, _ = strings.Cut(f.Text("join-user"), ":")
	if f.Text("join-user") != "" && (j.User == "" || j.Password == "") {
		return usage.Errorf("invalid --join-user: expected NAME:PASSWORD")
	}
	if j.User == "" && s.RootPassword != "" {
		j.User, j.Password = "root", s.RootPassword
	}
	// Members that do not require client certificates have no --trusted-ca-file, so also trust the
	// peer CA.
	j.Options = s.ClientTLS.Options
	j.Options.AddedCAFile = s.PeerTLS.Options.TrustedCAFile
	if s.Entry.AutoJoin {
		// Members without a CA share one certificate, or use self-signed certificates.
		j.Options.AddedCAFile = cmp.Or(j.Options.AddedCAFile, j.Options.CertFile)
		j.Options.InsecureSkipVerify = s.ClientTLS.Auto && !j.Options.HasCertificate()
	}
	j.Options.ClientCertFile, j.Options.ClientKeyFile = f.Text("client-cert-file"),
		f.Text("client-key-file")
	return nil
}

// addDiscovery reads --discovery-token, --discovery-endpoints and the related flags.
func (s *builder) addDiscovery() error {
	f := s.flags
	endpoints, token := f.List("discovery-endpoints"), f.Text("discovery-token")
	switch {
	case len(endpoints) == 0 && token == "":
		return nil
	case len(endpoints) == 0 || token == "":
		return usage.Errorf("both --discovery-token and --discovery-endpoints must be set")
	case strings.ContainsAny(token, "/\x00"):
		return usage.Errorf("invalid --discovery-token %q: must not contain a slash", token)
	}
	d := &node.Discovery{Token: token, RequestTimeout: f.Duration("discovery-request-timeout")}
	d.Client = client.Config{
		Endpoints: endpoints, ConnectTimeout: f.Duration("discovery-dial-timeout"),
		User: f.Text("discovery-user"),
	}
	d.Client.Password = f.Text("discovery-password")
	if user, password, both := strings.Cut(d.Client.User, ":"); both && d.Client.Password == "" {
		d.Client.User, d.Client.Password = user, password
	}
	if d.Client.User != "" && d.Client.Password == "" {
		return usage.Errorf("--discovery-user %s requires a password: set --discovery-password",
			d.Client.User)
	}
	d.Options = tlsconfig.Options{
		CertFile: f.Text("discovery-cert"), KeyFile: f.Text("discovery-key"),
		TrustedCAFile:      f.Text("discovery-cacert"),
		InsecureSkipVerify: f.Bool("discovery-insecure-skip-tls-verify"),
	}
	d.Secure = !f.Bool("discovery-insecure-transport") || d.Options.HasCertificate() ||
		d.Options.TrustedCAFile != "" ||
		slices.ContainsFunc(endpoints, func(e string) bool {
			return strings.HasPrefix(e, "https:") || strings.HasPrefix(e, "unixs:")
		})
	// The discovery token replaces --initial-cluster-token, including in the derivation of IDs.
	s.Server.InitialClusterToken = token
	s.Entry.Discovery = d
	return nil
}
