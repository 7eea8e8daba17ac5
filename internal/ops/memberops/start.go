package memberops

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/kvorum/kvorum/client/memberspb"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/progname"
)

// PeerURLs parses a comma-separated list of peer URLs.
func PeerURLs(text string) ([]string, error) {
	urls, err := netutil.ParseURLs(text)
	if err != nil {
		return nil, err
	}
	return netutil.URLStrings(urls), nil
}

// StartCommands holds the command lines that start a new member. The client URL is a placeholder.
type StartCommands struct {
	// Kvorum uses Kvorum's flags, Etcd uses etcd's flags, and Variables lists etcd's environment
	// variables.
	Kvorum, Etcd, Variables []string
}

// StartCommandsFor returns the commands that start the added member under the given name. The
// member joins through any started voter except the one that it replaces, which may be down. It
// uses the peer URLs, because it must reach them anyway and they require neither a user nor a
// client certificate.
func StartCommandsFor(name string, added *memberspb.Member,
	members []*memberspb.Member) StartCommands {
	var at, cluster []string
	host := "http://HOST:2379"
	for _, m := range members {
		shown := cmp.Or(m.Name, ID(m.Id))
		if m.Id == added.Id {
			shown = name
		} else if len(m.ClientUrls) > 0 && !m.IsLearner {
			if m.Id != added.Replaces || len(members) == 2 {
				at = append(at, m.PeerUrls...)
			}
			if strings.HasPrefix(m.ClientUrls[0], "https:") {
				host = "https://HOST:2379"
			}
		}
		for _, u := range m.PeerUrls {
			cluster = append(cluster, shown+"="+u)
		}
	}
	peer, all := strings.Join(added.PeerUrls, ","), strings.Join(cluster, ",")
	return StartCommands{
		Kvorum: []string{
			"kvorum", "serve", "--name", name, "--listen-peer-urls", peer, "--listen-client-urls",
			host, "--join", strings.Join(at, ","),
		},
		Etcd: []string{
			"kvorum", "etcd", "--name", name, "--listen-peer-urls", peer,
			"--initial-advertise-peer-urls", peer, "--listen-client-urls", host,
			"--advertise-client-urls", host, "--initial-cluster", all,
			"--initial-cluster-state", "existing",
		},
		Variables: []string{
			fmt.Sprintf("ETCD_NAME=%q", name), fmt.Sprintf("ETCD_INITIAL_CLUSTER=%q", all),
			fmt.Sprintf("ETCD_INITIAL_ADVERTISE_PEER_URLS=%q", peer),
			`ETCD_INITIAL_CLUSTER_STATE="existing"`,
		},
	}
}

// print prints the start command with Kvorum's flags.
func (s StartCommands) print(out io.Writer) {
	fmt.Fprintf(out, "Start the new member with an empty data directory and the same settings as "+
		"the other members, such as\n"+
		"certificates and --archive. Replace HOST with the address of its machine:\n"+
		"  %s\n",
		strings.Join(s.Kvorum, " "))
}

// Print prints all variants of the start command.
func (s StartCommands) Print(out io.Writer) {
	s.print(out)
	fmt.Fprintf(out, "Or use etcd's flags or environment variables:\n  %s\n",
		strings.Join(s.Etcd, " "))
	for _, v := range s.Variables {
		fmt.Fprintf(out, "  %s\n", v)
	}
	progname.Fprintf(out, "Check its progress with:\n  kvorum member list\n  kvorum status\n")
}
