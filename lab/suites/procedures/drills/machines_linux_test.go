package drills

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/lab/harness"
)

const (
	// transferBytesPerSecond makes a small database behave like a large one.
	transferBytesPerSecond = 128 << 10
	restartInterval        = 2 * time.Second
	rootPassword           = "drill"
)

// newMachine returns a machine with new addresses, and with an empty disk that holds its Dir.
func (d *drill) newMachine() *harness.Member {
	m := d.NewMember()
	m.Dir = filepath.Join(d.path(m.Name), "data")
	d.must(os.Mkdir(disk(m), 0o700))
	if d.world != nil {
		harness.MountMemory(d.T, disk(m), "200000m")
	}
	if d.has(pods) {
		m.Name = fmt.Sprint("kvorum-", len(d.Members))
	}
	if d.usesInit {
		d.provision(m)
	}
	return m
}

func disk(m *harness.Member) string { return filepath.Dir(m.Dir) }

// walDir returns the --wal-dir that a machine has in an installation with a separate Raft log.
func walDir(m *harness.Member) string { return filepath.Join(disk(m), "wal") }

// walDirFlags returns the flag for a machine's separate Raft log, if it has one.
func (d *drill) walDirFlags(m *harness.Member) []string {
	if !d.has(waldir) {
		return nil
	}
	return []string{"--wal-dir=" + walDir(m)}
}

// Wipe kills members, and deletes their data directories and their separate Raft logs.
func (d *drill) Wipe(members ...*harness.Member) {
	d.Cluster.Wipe(members...)
	for _, m := range members {
		d.must(os.RemoveAll(walDir(m)))
	}
}

func runsEtcd(m *harness.Member) bool { return len(m.Program) == 1 }

func isLearner(m *harness.Member) bool { return slices.Contains(m.Flags, "--learner") }

func (d *drill) voting() []*harness.Member { return slices.DeleteFunc(d.Others(), isLearner) }

// args returns the settings that the installation gives a member.
func (d *drill) args(m *harness.Member) []string {
	args := append(m.EtcdArgs(), d.walDirFlags(m)...)
	if d.usesInit {
		args = append(args, d.initArgs(m)...)
	}
	if runsEtcd(m) {
		return args
	}
	args = append(args, fmt.Sprint("--autopilot=", d.has(autopilot)),
		fmt.Sprint("--snapshot-send-rate=", transferBytesPerSecond))
	if d.voters == 2 {
		args = append(args, "--witness="+d.path("witness"))
	}
	if d.has(archive) {
		args = append(args, "--archive="+d.path("archive"))
	}
	if d.has(budget) {
		args = append(args, "--memory-budget="+d.memoryBudget)
	}
	if d.has(pods) {
		args = append(args, d.podArgs()...)
	}
	return args
}

// install starts the installation, creates its stores and records their contents.
func (d *drill) install() {
	if d.installed { // by an earlier procedure of the story
		return
	}
	d.root = d.newStore("root", "", "root")
	if d.has(migrated) {
		d.runEtcd()
	}
	d.start(d.voting()...)
	d.await("the feature level has risen", func(ctx context.Context) error {
		for _, m := range d.voting() {
			status, err := d.root.client.Status(ctx, m.ClientURL())
			if err != nil {
				return err
			}
			if f, ok := memberspb.FeaturesOf((*pb.StatusResponse)(status)); !ok ||
				f.Level < f.Supported {
				return fmt.Errorf("%s reports %+v", m.Name, f)
			}
		}
		return nil
	})
	for _, m := range d.Members[d.voters:] {
		d.join(m, d.Members[0].ClientURL())
	}
	d.populate(d.root)
	if d.has(logical) {
		d.createTenants()
	}
	d.awaitHealthy()
	d.recordContents()
	d.installed = true
	d.transcript.Println("the installation is complete")
}

// runEtcd leaves etcd's data in the voters' directories, for an offline migration.
func (d *drill) runEtcd() {
	binary := d.Members[0].Program[0]
	for _, m := range d.voting() {
		m.Program = []string{harness.Program(d.T, "3.7")}
	}
	d.Start(d.voting()...)
	d.put(d.root, "from-etcd", "value")
	d.AwaitServing(d.voting()...)
	d.Kill(d.voting()...)
	for _, m := range d.voting() {
		m.Program = []string{binary, "etcd"}
	}
}

// boot is "systemctl start --no-block".
func (d *drill) boot(members ...*harness.Member) {
	for _, m := range members {
		if slices.Contains(d.guests, m) {
			d.must(m.Member.Start())
		} else {
			d.must(m.Start())
		}
		d.act("started", m.Name, m.Command)
		d.enabled[m] = time.Now()
	}
}

// bootGuest is boot for a member that is not part of the installation.
func (d *drill) bootGuest(m *harness.Member) {
	d.guests = append(d.guests, m)
	d.boot(m)
}

// start is "systemctl start" on several machines at once.
func (d *drill) start(members ...*harness.Member) {
	d.boot(members...)
	d.awaitReady(members...)
}

// awaitReady waits for the signal that systemd or the kubelet waits for.
func (d *drill) awaitReady(members ...*harness.Member) {
	for _, m := range members {
		d.await(m.Name+" is ready", func(ctx context.Context) error {
			if !d.has(pods) {
				return m.Ready(ctx)
			}
			if _, err := m.Get(ctx, "/readyz"); err != nil {
				return fmt.Errorf("%w; its log ends with: %s", err, m.LastLine())
			}
			return nil
		})
	}
}

// awaitRoot waits until machines serve the root, whatever the state of their logical clusters.
func (d *drill) awaitRoot(members ...*harness.Member) {
	for _, m := range members {
		d.awaitCommand(append(d.at(d.root, "get", ownerKey), "--endpoints="+m.ClientURL())...)
	}
}

// supervise restarts the members that have exited, by the rules of the kubelet or the systemd unit.
func (d *drill) supervise() {
	for m, started := range d.enabled {
		if m.Running() || time.Since(started) < restartInterval ||
			d.world != nil && slices.Contains(d.faults.struck, d.machine(m)) && m.AwaitExit() < 0 {
			continue
		}
		status := m.AwaitExit()
		if m == d.retired && (status == 0 || status == 2) {
			continue
		}
		if (status == 0 || status == 2) && !d.has(pods) {
			d.T.Fatalf("%s has exited with status %d: %s", m.Name, status, m.LastLine())
		}
		d.transcript.Printf("%s has exited with status %d: %s", m.Name, status, m.LastLine())
		d.boot(m)
	}
}

// retire allows a member to exit, because it is about to be removed.
func (d *drill) retire(m *harness.Member) { d.retired = m }

// stop is "systemctl stop".
func (d *drill) stop(members ...*harness.Member) {
	for _, m := range members {
		d.act("stopping", m.Name)
		delete(d.enabled, m)
		d.Stop(m)
	}
}

// crash cuts the power of machines.
func (d *drill) crash(members ...*harness.Member) {
	for _, m := range members {
		_ = m.Pause() // none reacts to the loss of another; it may be stopped already
		if delete(d.enabled, m); d.world != nil {
			d.machine(m).Signal(syscall.SIGKILL) // clients notice at once, as with real processes
			d.machine(m).PowerOff()
			d.machine(m).PowerOn()
		}
	}
	d.Kill(members...)
	d.stop(members...)
}

// lose destroys machines. Their successors have the same addresses and empty disks.
func (d *drill) lose(members ...*harness.Member) {
	d.crash(members...)
	d.Wipe(members...)
}

// setAside stops members, and sets their data aside. Pods do that when they next start.
func (d *drill) setAside(members []*harness.Member, flags ...string) {
	if d.has(pods) {
		flags = append(flags, "--at-restart")
		defer d.stop(members...)
	} else {
		d.stop(members...)
	}
	for _, m := range members {
		d.run(slices.Concat([]string{"set-aside", m.Dir}, d.walDirFlags(m), flags)...)
	}
}

// setJoin adds the settings with which an empty member joins. Pods need none.
func (d *drill) setJoin(m *harness.Member, url string) {
	if d.has(pods) {
		return
	}
	m.Flags = append(m.Flags, "--join="+url)
	if d.has(secured) {
		m.Flags = append(m.Flags, "--join-user=root:"+rootPassword)
	}
}

func (d *drill) join(m *harness.Member, url string) {
	defer d.watchReads(m)()
	d.setJoin(m, url)
	d.boot(m)
	began := d.enabled[m]
	if d.awaitReady(m); !d.enabled[m].Equal(began) && !d.disturbedSince(began) {
		d.T.Fatalf("%s has exited while it was joining", m.Name)
	}
}

// saveImage copies a directory that is not in use. The result reverts the directory to the copy.
func (d *drill) saveImage(dir string) (revert func()) {
	copyTree := func(from, to string) {
		defer d.holdFaults()()
		_, err := d.Run("cp", "-a", "--sparse=always", "--no-target-directory", from, to)
		d.must(err)
	}
	copyTree(dir, dir+".image")
	return func() {
		entries, _ := filepath.Glob(dir + "/*") // dir itself may be a mount point
		for _, entry := range entries {
			d.must(os.RemoveAll(entry))
		}
		copyTree(dir+".image", dir)
	}
}
