package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"

	"github.com/kvorum/kvorum/client"
	"github.com/kvorum/kvorum/internal/feature/logical"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
	"github.com/kvorum/kvorum/internal/util/tlsconfig"
	"github.com/kvorum/kvorum/internal/util/wait"
)

// TestCredentials follows each credential of the example cluster through its issue, renewal, leak
// and loss, as in tls.md. After each step, it tries every credential that it has seen on every
// route of every member. Meanwhile, no request of another client may fail.
func TestCredentials(t *testing.T) {
	testrun.RequireFull(t)
	if testing.Short() {
		t.Skip("takes a minute")
	}
	if runInSubprocess(t) {
		return
	}
	installKvorum(t)
	d := &credentialDrill{exampleCluster: startExampleCluster(t, true)}
	d.running = slices.Clone(exampleHosts)
	defer func() { d.stopLoad() }()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"issue", d.issue},
		{"renewal", d.renew},
		{"leak of a client's key", d.leakClient},
		{"mistaken revocation", d.revokeByMistake},
		{"leak of the administrator's key", d.leakAdministrator},
		{"leak of a member's keys", d.leakMember},
		{"leak of root's password", d.leakPassword},
		{"leak of the CAs and the archive key", d.leakDirectory},
		{"loss of the directory", d.loseDirectory},
		{"loss of a member's disk", d.loseMember},
		{"retirement of a machine", d.retireMember},
	} {
		began := time.Now()
		step.run()
		d.checkCredentials()
		if t.Failed() {
			t.Fatal("failed in the step:", step.name)
		}
		t.Logf("%s: %v", step.name, time.Since(began).Round(100*time.Millisecond))
	}
}

// credentialDrill is the state of TestCredentials.
type credentialDrill struct {
	*exampleCluster
	running []string // hosts
	// tenants are the names, and also the TLS server names, of the logical clusters.
	tenants     []string
	credentials []*credential

	// workerFiles is held while the files of the client with the load are read or replaced.
	workerFiles sync.Mutex
	endLoad     func()
}

// credential is a copy of a certificate and its key.
type credential struct {
	name    string // such as clients/app
	pair    tls.Certificate
	invalid bool
}

func (c *credential) isPeer() bool { return strings.HasSuffix(c.name, "/peer") }

func (d *credentialDrill) issue() {
	d.mustRun("a", `kvorum init prod --client app --client worker --san shop --san forwarded
		kvorum user add worker --no-password && kvorum user grant-role worker root`)
	d.install(d.running...)
	d.mustRun("a", `kvorum cluster create shop --server-name shop --root-password pw
		kvorum cluster create forwarded --server-name forwarded --root-password pw --replicas 1`)
	d.tenants = []string{"shop", "forwarded"}
	d.remember("clients/app", "clients/root", "c/root", "c/peer")
	d.updateWorker()
	d.startLoad()
}

func (d *credentialDrill) renew() {
	d.mustRun("a", "kvorum init prod --renew")
	d.install(d.running...)
	d.updateWorker()
	d.remember("clients/app", "clients/root", "c/root", "c/peer")
}

// leakClient installs each list only on a. For the second, c is down.
func (d *credentialDrill) leakClient() {
	d.revoke("a", "--remove app --client app", "clients/app")
	d.remember("clients/app")
	d.checkCredentials()
	d.mustRun("a", "kvorum cluster delete forwarded")
	d.tenants = d.tenants[:1]

	d.stop("c")
	d.revoke("a", "--remove app --client app", "clients/app")
	d.remember("clients/app")
	d.start("c")
}

// revokeByMistake installs the withdrawal on another member than the revocation.
func (d *credentialDrill) revokeByMistake() {
	latest := d.credentials[len(d.credentials)-1]
	d.mustRun("a", "cp prod/clients/app.* .")
	d.revoke("a", "--remove app", "clients/app")
	d.mustRun("a", "kvorum init prod --unrevoke app")
	d.install("b")
	for i := range d.running {
		d.await(fmt.Sprintf("curl -sS --cacert prod/ca.crt --cert app.crt --key app.key "+
			"https://127.0.0.1:%d/version", d.basePort+3*i))
	}
	latest.invalid = false
}

func (d *credentialDrill) leakAdministrator() {
	d.revoke("b", "--remove root", "clients/root")
	d.remember("clients/root")
}

func (d *credentialDrill) leakMember() {
	d.stop("c")
	d.revoke("a", "--remove c c=10.0.0.3:2379", "c/root", "c/peer")
	d.install("c")
	d.start("c")
	d.remember("c/root", "c/peer")
}

// leakPassword tries root's password with the certificate of a client that has no permissions.
func (d *credentialDrill) leakPassword() {
	const attempts = `old=$(sed -n 's/^initial-root-password: "\(.*\)"/\1/p' prod/a/kvorum.yaml)
		export KVORUM_CERT=prod/clients/app.crt KVORUM_KEY=prod/clients/app.key
		request() {
			curl -fsS --cacert prod/ca.crt --cert $KVORUM_CERT --key $KVORUM_KEY "$@" >/dev/null
		}
		try() { if "$@" >/dev/null 2>&1; then printf 1; else printf 0; fi; }
		login="{\"name\":\"root\",\"password\":\"$old\"}"
		try kvorum get greeting --user "root:$old" --endpoints "https://$CLIENT"
		try request -u "root:$old" "https://$CLIENT/kv/greeting"
		try request -u "root:$old" "https://$CLIENT/v3/kv/range" -d '{"key":"eA=="}'
		try request -u "root:$old" "https://$CLIENT/metrics"
		try request "https://$CLIENT/v3/auth/authenticate" -d "$login"
		try request "https://$CLIENT/console/v1/sign-in" -d "$login"`
	check := func(want string) {
		for _, host := range d.running {
			if got, err := d.run(host, attempts); err != nil || string(got) != want {
				d.t.Errorf("the password on %s: got %s (%v), want %s", host, got, err, want)
			}
		}
	}
	d.stopLoad() // as in etcd, a write that overlaps a change of users must be retried
	check("111111")
	d.mustRun("a", "kvorum user passwd root <password.txt")
	check("000000")
	d.startLoad()
}

func (d *credentialDrill) leakDirectory() {
	leaked, err := age.ParseIdentities(bytes.NewReader(d.read("prod/archive.key")))
	if err != nil {
		d.t.Fatal(err)
	}
	d.mustRun("a", "kvorum init prod --rotate-ca trust --rotate-archive-key")
	d.completeRotation("for a retired archive key")

	earlier := d.archiveObjects()
	d.mustRun("a", "touch restarted")
	d.await("find /mnt/backup -name 'log-*' -newer restarted | grep -q .")
	for _, name := range d.archiveObjects() {
		data, err := os.ReadFile(name)
		if err != nil || slices.Contains(earlier, name) { // temporary files vanish
			continue
		}
		if _, err := age.Decrypt(bytes.NewReader(data), leaked...); err == nil {
			d.t.Errorf("the leaked archive key decrypts the new object %s", name)
		}
	}
	d.verifyBackups()
}

func (d *credentialDrill) loseDirectory() {
	d.mustRun("a", "rm -r prod && mkdir saved")
	for _, host := range d.running {
		d.mustRun(host, "cp -r /etc/kvorum saved/"+host)
	}
	d.mustRun("a", "kvorum init prod --rebuild-from saved --client app --client worker")
	d.completeRotation("from before the rebuild")
	d.verifyBackups()
}

// completeRotation installs the files of the step "trust", and performs the other two.
// pending is what "kvorum check production" reports in between.
func (d *credentialDrill) completeRotation(pending string) {
	names := []string{"clients/app", "clients/root", "c/root", "c/peer"}
	former := len(d.credentials)
	d.install("a")
	d.await("kvorum status 2>&1 | grep -q 'differ in --peer-trusted-ca-file'")
	d.install("b", "c")
	d.await("KVORUM_ADMIN_DIR=prod kvorum check production 2>&1 | grep '" + pending + "'")
	d.updateWorker()
	d.checkCredentials()

	d.mustRun("a", "kvorum init prod --rotate-ca switch")
	d.install(d.running...)
	d.updateWorker()
	d.remember(names...)
	d.checkCredentials()

	d.mustRun("a", "kvorum init prod --rotate-ca finish")
	d.install(d.running...)
	d.updateWorker()
	for _, c := range d.credentials[:former] {
		c.invalid = true
	}
	d.checkCredentials()
	for _, host := range exampleHosts {
		d.stop(host)
		d.start(host)
	}
}

// loseMember installs the replacement with outdated lists, so that it depends on its peers.
func (d *credentialDrill) loseMember() {
	d.mustRun("a", "cp prod/revoked.crl outdated.crl")
	d.stop("c")
	d.revoke("a", "--remove c c=10.0.0.3:2379 --remove app", "c/root", "c/peer", "clients/app")
	d.install("c")
	d.mustRun("c", `rm -r /var/lib/kvorum/data && cp outdated.crl /etc/kvorum/revoked.crl
		sed -i.old "/^initial-cluster/d" /etc/kvorum/kvorum.yaml
		grep ^join: prod/c/kvorum.yaml >>/etc/kvorum/kvorum.yaml`)
	d.start("c")
	d.await("kvorum status --can-stop a")
	d.remember("c/root", "c/peer")
}

func (d *credentialDrill) retireMember() {
	d.stopLoad()
	d.mustRun("a", "kvorum cluster delete shop")
	d.tenants, d.running = nil, d.running[:2]
	d.startLoad()
	d.await("kvorum member remove c")
	d.revoke("b", "--remove c", "c/root", "c/peer")
}

// verifyBackups checks that the keys of the directory and of a member can read all backups.
func (d *credentialDrill) verifyBackups() {
	for _, key := range []string{"prod/archive.key", "/etc/kvorum/archive.key"} {
		d.await("kvorum archive verify --all /mnt/backup/kvorum --archive-key " + key)
	}
}

func (d *credentialDrill) archiveObjects() (names []string) {
	root := filepath.Join(d.dir, "mnt")
	_ = filepath.WalkDir(root, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// install does what install.sh does with the credentials.
func (d *credentialDrill) install(hosts ...string) {
	for _, host := range hosts {
		d.mustRun(host, "cd prod/"+host+`
			for file in *ca.crt server.* peer.* root.* archive.key revoked.crl; do
				cp $file /etc/kvorum/new && mv /etc/kvorum/new /etc/kvorum/$file
			done`)
	}
}

func (d *credentialDrill) stop(host string) {
	d.await("kvorum status --can-stop " + host)
	d.mustRun(host, "systemctl stop kvorum")
	d.running = slices.DeleteFunc(d.running, func(h string) bool { return h == host })
}

func (d *credentialDrill) start(host string) {
	d.mustRun(host, "systemctl start kvorum")
	d.running = append(d.running, host)
	slices.Sort(d.running)
}

func (d *credentialDrill) read(name string) []byte {
	data, err := os.ReadFile(filepath.Join(d.dir, name))
	if err != nil {
		d.t.Fatal(err)
	}
	return data
}

// remember copies the current credentials with the given names.
func (d *credentialDrill) remember(names ...string) {
	for _, name := range names {
		pair, err := tls.X509KeyPair(d.read("prod/"+name+".crt"), d.read("prod/"+name+".key"))
		if err != nil {
			d.t.Fatal(err)
		}
		d.credentials = append(d.credentials, &credential{name: name, pair: pair})
	}
}

// revoke runs "kvorum init", and installs one host. That must close the open connections of all
// credentials with the given names, on all members.
func (d *credentialDrill) revoke(host, arguments string, names ...string) {
	open := make(map[string]net.Conn)
	for i, c := range d.credentials {
		if c.invalid || !slices.Contains(names, c.name) {
			continue
		}
		c.invalid = true
		for _, r := range d.routes(c.isPeer()) {
			conn, err := r.connect(c.pair)
			if err != nil {
				d.t.Fatalf("%s is rejected by %s before its revocation: %v", c.name, r.name, err)
			}
			defer conn.Close()
			open[fmt.Sprintf("%s (%d) to %s", c.name, i, r.name)] = conn
		}
	}
	d.mustRun("a", "kvorum init prod "+arguments)
	d.install(host)
	for name, conn := range open {
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			d.t.Fatalf("the connection of %s is still open", name)
		}
	}
}

// checkCredentials tries every credential on every route of its kind of port.
func (d *credentialDrill) checkCredentials() {
	for i, c := range d.credentials {
		for _, r := range d.routes(c.isPeer()) {
			conn, err := r.connect(c.pair)
			if err == nil {
				conn.Close()
			}
			if c.invalid && !tlsconfig.IsCertificateError(err) || !c.invalid && err != nil {
				d.t.Errorf("%s (%d, invalid: %t) on %s: got the error %v", c.name, i, c.invalid,
					r.name, err)
			}
		}
	}
}

// route is a way into a member.
type route struct {
	name string
	port int
	// mark precedes the TLS handshake, and request follows it.
	mark, serverName, request string
}

func (d *credentialDrill) routes(ofPeers bool) (all []route) {
	const grpc = http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00" // empty SETTINGS
	get := func(path string) string { return "GET " + path + " HTTP/1.1\r\nHost: kv\r\n\r\n" }
	for _, host := range d.running {
		port := d.basePort + 3*slices.Index(exampleHosts, host)
		if ofPeers {
			all = append(all,
				route{name: "Raft on " + host, port: port + 1, request: grpc},
				route{name: "the peer API of " + host, port: port + 1, request: get("/members")})
			if len(d.tenants) > 0 {
				all = append(all, route{name: "the tenants' Raft on " + host, port: port + 1,
					mark: logical.PeerMark, request: grpc})
			}
			continue
		}
		all = append(all,
			route{name: "gRPC on " + host, port: port, request: grpc},
			route{name: "HTTP on " + host, port: port, request: get("/kv/greeting")},
			route{name: "the metrics of " + host, port: port + 2, request: get("/health")})
		for _, name := range d.tenants {
			all = append(all,
				route{name: name + " on " + host, port: port, serverName: name, request: grpc})
		}
	}
	return all
}

// connect returns a connection on which the member has responded.
func (r route) connect(pair tls.Certificate) (net.Conn, error) {
	raw, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", r.port))
	if err != nil {
		return nil, err
	}
	conn := tls.Client(raw, &tls.Config{
		InsecureSkipVerify: true, ServerName: r.serverName,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &pair, nil
		},
	})
	_ = raw.SetDeadline(time.Now().Add(30 * time.Second))
	_, _ = io.WriteString(raw, r.mark) // Read reports the cause of a failure
	_, _ = io.WriteString(conn, r.request)
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// updateWorker gives the client with the load its current files.
func (d *credentialDrill) updateWorker() {
	d.workerFiles.Lock()
	defer d.workerFiles.Unlock()
	d.mustRun("a", "mkdir -p worker && cp prod/ca.crt prod/clients/worker.* worker")
}

func (d *credentialDrill) startLoad() {
	ctx, cancel := context.WithCancel(d.t.Context())
	var root []string
	for i := range d.running {
		root = append(root, fmt.Sprint("https://127.0.0.1:", d.basePort+3*i))
	}
	var wait sync.WaitGroup
	wait.Go(func() {
		for ctx.Err() == nil {
			if err := d.writeForAWhile(ctx, root); err != nil {
				d.t.Errorf("a request of another client has failed: %v", err)
				return
			}
		}
	})
	d.endLoad = func() {
		cancel()
		wait.Wait()
	}
}

func (d *credentialDrill) stopLoad() {
	if d.endLoad != nil {
		d.endLoad()
	}
}

// writeForAWhile uses a new client, so that the load has both new and established connections.
func (d *credentialDrill) writeForAWhile(ctx context.Context, endpoints []string) error {
	d.workerFiles.Lock()
	defer d.workerFiles.Unlock()
	dir := filepath.Join(d.dir, "worker")
	secure, err := tlsconfig.Options{
		TrustedCAFile: dir + "/ca.crt", CertFile: dir + "/worker.crt", KeyFile: dir + "/worker.key",
	}.Client()
	if err != nil {
		return err
	}
	c, err := client.Open(client.Config{Endpoints: endpoints, TLS: secure()})
	if err != nil {
		return err
	}
	defer c.Close()
	for i := 0; i < 10 && ctx.Err() == nil; i++ {
		request, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		_, err := c.Put(request, &pb.PutRequest{Key: []byte("load")})
		cancel()
		if err != nil {
			return err
		}
		wait.For(ctx, 30*time.Millisecond)
	}
	return nil
}
