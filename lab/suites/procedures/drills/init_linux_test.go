package drills

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/testutil/certtest"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// This file gives a secured installation the certificates and the settings of "kvorum init".

// prod returns a path in the directory of "kvorum init". The members use their files in place.
func (d *drill) prod(name string) string { return filepath.Join(d.Dir, "prod", name) }

// hostName names the files of a machine. Unlike a member's name, it follows the address.
func hostName(m *harness.Member) (name, host string) {
	host, _, _ = net.SplitHostPort(m.Peer)
	return strings.ReplaceAll(host, ".", "-"), host
}

// provision creates the files of a new machine. The first call creates the CAs.
func (d *drill) provision(m *harness.Member) {
	name, host := hostName(m)
	if d.run("init", d.prod(""), name+"="+host); d.CA == nil {
		d.loadClientCA()
	}
}

func (d *drill) loadClientCA() {
	d.CA = certtest.LoadAuthority(d.T, d.Dir, d.prod("ca"))
	d.issueClientCertificates()
}

// ownFlags matches the flags that the drills vary.
var ownFlags = regexp.MustCompile(`^(name|data-dir|config-file|autopilot|join|initial-.*|.*-urls)$`)

// initArgs returns the other settings of a machine's kvorum.yaml. They become flags, because a
// member ignores etcd's flags beside a configuration file.
func (d *drill) initArgs(m *harness.Member) []string {
	name, _ := hostName(m)
	file, err := config.Load(config.Input{
		Arguments: []string{"--config-file", d.prod(name + "/kvorum.yaml")},
	})
	d.must(err)
	args := []string{"--bcrypt-cost=4"}
	for _, f := range config.Flags() {
		isNew := f.Name == "shared-crl-file" || f.Name == "kubernetes-shares"
		if isNew && m.Program[0] != d.binary { // an earlier release
			continue
		}
		if file.Given(f.Name) && !ownFlags.MatchString(f.Name) &&
			(f.Group != config.Own || !runsEtcd(m)) {
			value := strings.Replace(file.Text(f.Name), "/etc/kvorum", d.prod(name), 1)
			args = append(args, "--"+f.Name+"="+value)
		}
	}
	if !d.has(migrated) {
		args = append(args, "--initial-root-password="+rootPassword)
	}
	return args
}

// rotateCertificates follows tls.md#certificate-rotation, and replaces the CAs with the operator's
// own. cmd/kvorum/credentials_test.go has the rotation with --rotate-ca.
func rotateCertificates(d *drill) {
	d.install()
	d.CA.Issue("former-root", "root")
	d.run("init", d.path("next"), "a=127.0.0.1")
	read := func(path string) []byte {
		data, err := os.ReadFile(path)
		d.must(err)
		return data
	}
	change := func(suffix string, combine func(own, next []byte) []byte) {
		for _, name := range []string{"ca" + suffix, "peer-ca" + suffix} {
			text := combine(read(d.prod(name)), read(d.path("next/"+name)))
			certtest.Replace(d.T, d.prod(name), text)
		}
	}
	onlyNext := func(_, next []byte) []byte { return next }
	change(".crt", func(own, next []byte) []byte { return slices.Concat(own, next) })
	d.run("init", d.prod(""))
	change(".crt", func(own, next []byte) []byte { return slices.Concat(next, own) })
	change(".key", onlyNext)
	d.loadClientCA()
	for _, s := range d.stores {
		s.client = d.connect(s.admin, d.endpoints(s)...)
	}
	d.startClients()
	d.run("init", d.prod(""), "--renew")
	change(".crt", onlyNext)
	d.run("init", d.prod(""))
	d.checkAccess() // new connections use the new files without a restart
	for _, s := range d.stores {
		d.checkRejected("former-root", s)
	}
	d.restartEach(func(*harness.Member) {})
}

// expireCertificates renews the certificates under load, and then lets them expire while the
// cluster is switched off.
func expireCertificates(d *drill) {
	const validity = 30 * time.Second
	d.install()
	d.startClients()
	release := d.holdFaults()
	d.run("init", d.prod(""), "--renew", fmt.Sprint("--valid-for=", validity))
	d.awaitAdvice(d.root, "certificate_expiring")
	d.stopClients()
	d.crash(d.Members...)
	release()
	wait.For(d.Ctx, validity)
	d.boot(d.Members...)
	d.expectUnhealthy("the expiry of all certificates")
	d.run("init", d.prod(""), "--renew")
	d.awaitReady(d.Members...)
}
