package fault

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/ops/devcluster/procs"
	"github.com/kvorum/kvorum/lab/faults"
	"github.com/kvorum/kvorum/lab/harness"
)

// The hosts of a witnessLab, after members 0 and 1.
const (
	witnessHost = 2
	clientHost  = 3
)

// witnessLab is two members and a witness, each on its own host. Every member's disk loses unsynced
// data in a power cut.
type witnessLab struct {
	*trial
	network *faults.Switch
	witness witnessServer
	// resumed holds the times until writes resumed, by fault.
	resumed map[string][]time.Duration
	fault   string // the name of the current fault
	// crashed is when the witness last crashed. An earlier health check says nothing about it.
	crashed time.Time
}

// witnessServer is the third machine.
type witnessServer struct {
	location string // the members' --witness
	// impair applies an impairment between a member and the witness.
	impair func(member int, how impairment)
	// crash stops the server without warning, and restarts it.
	crash func()
	// warmUp is the time after a crash during which the server can stall writes.
	warmUp time.Duration
}

type impairment int

const (
	unimpaired  impairment = iota
	partitioned            // requests hang
	slow                   // a write takes several hundred milliseconds
	failing                // writes report no success, but some take effect
)

func (l *witnessLab) must(err error) {
	l.T.Helper()
	if err != nil {
		l.T.Fatalf("%s: %v", l.fault, err)
	}
}

func startWitnessLab(t *testing.T, store string) *witnessLab {
	l := &witnessLab{
		network: faults.MustSwitch(t, 4, *seedFlag), resumed: map[string][]time.Duration{},
		fault: "setup",
	}
	l.trial = newTrial(t, harness.Config{Size: 2, Network: l.network})
	l.Poll.Interval = 5 * pollPause
	switch store {
	case "directory":
		l.witness = l.startFileServer(l.Dir)
	case "seaweedfs":
		l.witness = l.startSeaweedFS(l.Dir)
	default:
		t.Fatalf("unknown -witness-store %q: expected directory or seaweedfs", store)
	}
	l.mountVolumes(faults.Eager)
	for m, member := range l.Members {
		member.Flags = append(member.Flags, "--witness="+l.witness.location)
		member.Log = filepath.Join(workingDir(l.Dir, m), "member.log")
		l.must(os.MkdirAll(workingDir(l.Dir, m), 0o700))
	}
	l.start(0, 1)
	return l
}

// workingDir returns a member's working directory, which holds its log.
func workingDir(dir string, m int) string { return filepath.Join(dir, fmt.Sprint("host", m+1)) }

// startFileServer mounts one directory separately for each member. Like a network file
// system, each mount has its own cache, and can hang or fail by itself.
func (l *witnessLab) startFileServer(dir string) witnessServer {
	volume := faults.MustVolume(l.Cluster, filepath.Join(dir, "export"), faults.Eager)
	path := func(m int) string { return filepath.Join(workingDir(dir, m), "mount") }
	var mounts [2]*faults.Disk
	for m := range mounts {
		mounts[m] = l.mountFaulty(filepath.Join(dir, "export"), path(m))
	}
	return witnessServer{
		location: "/proc/self/cwd/mount", // leads each member to its own mount
		impair: func(m int, how impairment) {
			mounts[m].Set(map[impairment]faults.DiskFaults{
				partitioned: {Stalled: true}, slow: {Slow: 50 * time.Millisecond},
				failing: {Unsynced: true},
			}[how])
		},
		crash: func() {
			l.must(volume.Cut())
			l.Until("remount the witness's disk", func(context.Context) error {
				return volume.Restore() // fails while a member has a file open
			})
		},
	}
}

// startSeaweedFS runs the S3 server of SeaweedFS on the witness's host.
func (l *witnessLab) startSeaweedFS(dir string) witnessServer {
	weed, err := exec.LookPath(cmp.Or(os.Getenv("WEED_BIN"), "weed"))
	if err != nil {
		l.T.Fatalf("%v: install seaweedfs, for example from conda-forge, or set WEED_BIN", err)
	}
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secretsecret",
		"AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "us-east-1",
	} {
		l.T.Setenv(name, value)
	}
	host, data := l.network.Address(witnessHost), filepath.Join(dir, "seaweedfs")
	l.must(os.Mkdir(data, 0o700))
	server := &procs.Member{Name: "seaweedfs", Log: data + ".log", Command: []string{
		weed, "server", "-dir=" + data, "-ip=" + host, "-s3", "-s3.port.iceberg=0",
		"-master.volumeSizeLimitMB=16", "-volume.max=32", "-master.electionTimeout=1s",
		"-master.resumeState", "-master.telemetry=false", "-filer.localSocket=" + data + "/f.sock",
		"-s3.localSocket=" + data + "/s.sock",
	}}
	server.Env = []string{"TMPDIR=" + dir} // for its own log files
	endpoint := "http://" + host + ":8333"
	start := func() {
		l.must(l.network.Within(witnessHost, func() error { return server.Start() }))
	}
	start()
	l.T.Cleanup(func() { _ = server.Kill() })
	l.Until("create the bucket", func(ctx context.Context) error {
		curl := exec.CommandContext(ctx, "curl", "--silent", "--show-error", "--fail-with-body",
			"--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "key:secretsecret",
			"--request", "PUT", endpoint+"/witness")
		return l.network.Within(witnessHost, func() error {
			if out, err := curl.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s; %s", err, out, server.LastLine())
			}
			return nil
		})
	})
	return witnessServer{
		location: "s3://witness/kvorum?endpoint=" + endpoint,
		impair: func(m int, how impairment) {
			delay := faults.LinkFaults{
				DelayLeast: 75 * time.Millisecond, DelayMost: 75 * time.Millisecond,
			}
			to := map[impairment]faults.LinkFaults{partitioned: {Loss: 1}, slow: delay}[how]
			from := to
			if how == failing { // requests on open connections arrive, but their responses are lost
				from.Loss = 1
			}
			l.network.SetLink(m, witnessHost, to)
			l.network.SetLink(witnessHost, m, from)
		},
		crash: func() {
			l.must(server.Kill())
			start()
		},
		warmUp: 25 * time.Second,
	}
}

func (l *witnessLab) start(members ...int) {
	for _, m := range members {
		l.must(l.Members[m].Start())
	}
}

// link sets the packet loss between a host and others, in both directions.
func (l *witnessLab) link(loss float64, host int, others ...int) {
	for _, other := range others {
		l.network.SetLink(host, other, faults.LinkFaults{Loss: loss})
		l.network.SetLink(other, host, faults.LinkFaults{Loss: loss})
	}
}

// cutPower stops a member without a packet to the others, and discards its unsynced data. The
// member stays disconnected until link or heal.
func (l *witnessLab) cutPower(m int) {
	l.link(1, m, 1-m, witnessHost, clientHost)
	l.must(l.killMember(l.Members[m]))
}

func (l *witnessLab) crashWitness() {
	l.witness.crash()
	l.crashed = time.Now()
}

// heal removes all faults of the network and the witness.
func (l *witnessLab) heal() {
	l.network.Set(faults.LinkFaults{})
	l.witness.impair(0, unimpaired)
	l.witness.impair(1, unimpaired)
}

// restore ends a fault, and returns the leader once the cluster can tolerate the next one.
func (l *witnessLab) restore() (leader int) {
	l.heal()
	for m, member := range l.Members {
		if !member.Running() {
			l.start(m)
		}
	}
	l.Until("recover from "+l.fault, func(ctx context.Context) error {
		leader = -1
		for m, conn := range l.conns {
			if _, err := pb.NewKVClient(conn).Put(ctx, probePut); err != nil {
				return err
			}
			s, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
			if err != nil {
				return err
			}
			w, _ := memberspb.WitnessOf(s)
			leads := s.Leader == s.Header.MemberId
			if w.State != "healthy" || w.LastContact.Before(l.crashed) || leads && w.Engaged {
				return fmt.Errorf("member %d reports %+v", m+1, w)
			}
			if leads {
				leader = m
			}
		}
		if leader < 0 {
			return errors.New("no leader")
		}
		return nil
	})
	return leader
}
