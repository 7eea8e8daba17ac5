package servecmd

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/cli/servecmd/provision"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// warnOfPeerPort warns of NAME=HOST:2380, which resembles an entry of --initial-cluster. It is not
// an error, because the ports work, and scripts may use them.
func warnOfPeerPort(out io.Writer, r provision.Request, result provision.Result) {
	const usualPeerPort = 2380
	for _, m := range result.Members {
		requested := slices.ContainsFunc(r.Members, func(text string) bool {
			return strings.HasPrefix(text, m.Name+"=")
		})
		if requested && m.Port == usualPeerPort {
			fmt.Fprintf(out, "warning: member %s serves clients on port 2380, and peers on 2381, "+
				"because PORT is the client port: for the usual ports, omit it\n", m.Name)
		}
	}
}

// replacesAllMembers reports whether every member of an existing cluster has a new machine, so that
// none is left that a new member could join.
func replacesAllMembers(r provision.Request, result provision.Result) bool {
	isKept := func(m provision.Member) bool {
		return !slices.Contains(result.Written, m.Name+"/peer.key")
	}
	return len(r.Remove) > 0 && len(r.Members) == len(result.Members) &&
		!slices.ContainsFunc(result.Members, isKept)
}

// printRestoreSteps prints how the members get their data after replacesAllMembers.
func printRestoreSteps(out io.Writer, result provision.Result) {
	var peers []string
	for _, m := range result.Members {
		peers = append(peers, m.Name+"="+m.PeerURL())
	}
	restore := "kvorum snapshot restore BACKUP"
	if archive := result.Settings["archive"]; archive != "" {
		restore = "kvorum restore --from " + textutil.ShellWord(archive) + " --all --fence"
	}
	fmt.Fprintf(out, `
All members have moved. If they keep their data, add --force above. Otherwise, restore a backup on
each machine, with the member's NAME, and with one TOKEN that you have never used:
  . /etc/kvorum/admin.env
  %s \
    --name NAME --data-dir /var/lib/kvorum/data --initial-cluster-token TOKEN \
    --initial-cluster %s
  chown -R kvorum: /var/lib/kvorum
When all members have their data, start each one:
  systemctl enable --now --no-block kvorum
`, restore, textutil.ShellWord(strings.Join(peers, ",")))
}

// installOrder puts the members with new keys first. Any other member would bring the revocation of
// the certificates that they still use, and so lose its connections to them.
func installOrder(r provision.Request, result provision.Result) []provision.Member {
	var reissued, others []provision.Member
	for _, m := range result.Members {
		if slices.Contains(r.Remove, m.Name) {
			reissued = append(reissued, m)
		} else {
			others = append(others, m)
		}
	}
	return append(reissued, others...)
}
