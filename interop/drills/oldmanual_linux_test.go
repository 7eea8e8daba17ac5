package drills

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
)

// This file has the steps in which the manual of release 0.3.0 differs. That release has known
// faults, so a run against it shows that the drills can fail.

var unhealthyTenant = regexp.MustCompile("creating|degraded|unavailable")

// allStores extends a command to the logical clusters, if the release can.
func (d *drill) allStores(args ...string) []string {
	if d.oldManual {
		return args
	}
	return append(args, "--all")
}

func (d *drill) oldAwaitHealthy() {
	d.await("the cluster is healthy", func(context.Context) error {
		if _, err := d.try(d.at(d.root, "status")...); err != nil || len(d.tenants()) == 0 {
			return err
		}
		list, err := d.try(d.at(d.root, "cluster", "list")...)
		if unhealthyTenant.MatchString(list) {
			return errors.New(list)
		}
		return err
	})
}

func (d *drill) oldRestoreSnapshot() {
	d.backUpUnderLoad(d.saveEachStore)
	d.lose(d.Members...)
	d.restoreAll("import", "etcd-snapshot", d.path("root.db"), bumpRevision)
	d.awaitCommand(d.at(d.root, "status")...)
	for _, s := range d.tenants() {
		d.createTenant(s, "--from-snapshot="+d.path(s.name+".db"), bumpRevision)
	}
}

// oldRestoreFromArchive defaults to the newest revision that "kvorum archive status" shows.
func (d *drill) oldRestoreFromArchive(point []string) {
	pointIn := func(pattern string) string {
		if len(point) > 0 {
			return point[0]
		}
		locations, err := filepath.Glob(d.path(pattern))
		d.must(err)
		var status struct{ Revision int64 }
		d.runJSON(&status, append([]string{"archive", "status"}, locations...)...)
		return fmt.Sprint("--revision=", status.Revision)
	}
	d.lose(d.Members...)
	d.restoreAll("restore", "--from="+d.path("archive"), pointIn("archive"))
	d.awaitCommand(d.at(d.root, "status")...)
	for _, s := range d.tenants() {
		d.admin("cluster", "delete", s.name)
		d.createTenant(s, "--from-archive="+s.name, pointIn("archive/clusters/"+s.name+"-*"))
	}
}
