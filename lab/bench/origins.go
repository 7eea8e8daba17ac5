package main

import (
	"cmp"
	"fmt"
	"slices"
)

// The headline results are measured in parts, and a part may be repeated after a fix. They
// therefore keep the facts of each commit, where the other results have a single commit.

// environment describes everything but Kvorum that must be the same for comparable results.
func (f facts) environment() string {
	return fmt.Sprintf("etcd %s, %s, %d cores", f.Etcd, f.CPU, f.Cores)
}

// checkOrigin returns an error unless new results may share the headline table with r. A commit has
// only one environment.
func (r results) checkOrigin(now facts) error {
	stored, measured := r.Origins[now.Commit]
	if measured && stored.environment() != now.environment() {
		return fmt.Errorf("%s has commit %s with %s, but this run has %s: rerun all of its parts "+
			"with --new-table", r.file, now.Commit, stored.environment(), now.environment())
	}
	return nil
}

// originsOf returns the facts of each commit that the lines have.
func originsOf(lines []line, now facts, stored map[string]facts) map[string]facts {
	earlier := stored[now.Commit]
	now.APIServer = cmp.Or(now.APIServer, earlier.APIServer)
	now.ThrottledRuns += earlier.ThrottledRuns // any of them may remain
	origins := map[string]facts{}
	for _, l := range lines {
		origins[l.Commit] = stored[l.Commit]
		if l.Commit == now.Commit {
			origins[l.Commit] = now
		}
	}
	return origins
}

// commitsOf returns the distinct commits of the lines, in the order of their first line.
func commitsOf(lines []line) (commits []string) {
	for _, l := range lines {
		if !slices.Contains(commits, l.Commit) {
			commits = append(commits, l.Commit)
		}
	}
	return commits
}
