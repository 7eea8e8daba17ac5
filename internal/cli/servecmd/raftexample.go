package servecmd

import (
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/node/config"
	"github.com/kvorum/kvorum/internal/util/netutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// The cluster ID and cluster token of every raftexample cluster.
const (
	raftexampleCluster = 0x1000
	raftexampleToken   = "raftexample"
)

type raftexampleCommand struct {
	id         int
	cluster    string
	port       int
	join       bool
	clientURLs string
	logLevel   string
}

// NewRaftexampleCommand returns "kvorum raftexample".
func NewRaftexampleCommand() *cobra.Command {
	c := &raftexampleCommand{}
	cmd := &cobra.Command{
		Use:   cmdutil.RaftexampleName,
		Short: "Run a member as a drop-in replacement for etcd's raftexample",
		Long: `Run a member with the flags and HTTP API of etcd's raftexample: PUT and GET on any path, POST on an
ID to add a member, and DELETE on an ID to remove one. Invoking the binary under the name
"raftexample", for example through a symbolic link, has the same effect.

See docs/reference/raftexample.md.`,
		Example: `  kvorum raftexample --id 1 --cluster http://127.0.0.1:12379 --port 12380
  curl -L http://127.0.0.1:12380/my-key -XPUT -d foo
  curl -L http://127.0.0.1:12380/my-key
  curl -L http://127.0.0.1:12380/4 -XPOST -d http://127.0.0.1:42379
  ln -s /usr/local/bin/kvorum /usr/local/bin/raftexample`,
		Annotations: cmdutil.Traits(cmdutil.RunsMember),
		Args:        cmdutil.ExactArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			flags, member, err := c.member()
			if err != nil {
				return c.translate(err)
			}
			if _, err := os.Stat(member.Server.DataDir); err == nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "Resuming with the members recorded in %s; %s.\n",
					member.Server.DataDir, raftexampleStartOver)
			}
			return c.translate(runMember(cmd, flags, member))
		},
	}
	cmd.Flags().IntVar(&c.id, "id", 1, "ID of this member: its position in --cluster, starting "+
		"at 1")
	cmd.Flags().StringVar(&c.cluster, "cluster", "http://127.0.0.1:9021",
		"comma-separated peer URLs of all members")
	cmd.Flags().IntVar(&c.port, "port", 9121, "port of the key-value HTTP API, on all interfaces")
	cmd.Flags().BoolVar(&c.join, "join", false, "join an existing cluster")
	cmd.Flags().StringVar(&c.clientURLs, "listen-client-urls", "",
		"URLs on which to also serve the etcd API, for kvorum and etcdctl (default none)")
	cmd.Flags().StringVar(&c.logLevel, "log-level", "info",
		"minimum log level: debug, info, warn or error")
	return cmd
}

// member translates raftexample's flags to member flags, and returns those with the resulting node
// configuration.
func (c *raftexampleCommand) member() (*config.Config, *node.Config, error) {
	urls := netutil.SplitAddress(c.cluster)
	switch {
	case c.id < 1 || c.id > len(urls):
		return nil, nil, usage.Errorf(
			"invalid --id %d: must be this member's position in --cluster, between 1 and %d",
			c.id, len(urls))
	case c.port < 1 || c.port > 65535:
		return nil, nil, usage.Errorf("invalid --port %d: must be between 1 and 65535", c.port)
	}
	var members []string
	ids := make(map[string]uint64)
	for i, text := range urls {
		if u, err := url.Parse(text); err != nil || u.Hostname() == "" {
			return nil, nil, usage.Errorf("--cluster: invalid URL %q: expected http://host:port%s",
				text,
				netutil.AddressHint(text))
		}
		name := strconv.Itoa(i + 1)
		members = append(members, name+"="+text)
		ids[name] = uint64(i + 1)
	}
	own := urls[c.id-1]
	args := []string{
		"--name=" + strconv.Itoa(c.id), "--data-dir=" + fmt.Sprintf("raftexample-%d", c.id),
		"--listen-peer-urls=" + own, "--initial-advertise-peer-urls=" + own,
		"--initial-cluster=" + strings.Join(members, ","),
		"--initial-cluster-token=" + raftexampleToken,
		"--listen-rest-urls=http://" + net.JoinHostPort("0.0.0.0", strconv.Itoa(c.port)),
		"--log-level=" + c.logLevel, "--log-format=console",
	}
	if c.clientURLs != "" {
		args = append(args, "--listen-client-urls="+c.clientURLs)
	}
	flags, err := config.Load(config.Input{Dialect: config.Serve, Arguments: args})
	if err != nil {
		return nil, nil, usage.Errorf("%w", err)
	}
	member, err := config.NodeConfig(flags)
	if err != nil {
		return nil, nil, err
	}
	if c.clientURLs == "" {
		member.Clients, member.Server.AdvertiseClientURLs = nil, nil
	}
	member.Server.InitialIDs, member.Server.ClusterID = ids, raftexampleCluster
	member.Removed = "I've been removed from the cluster! Shutting down."
	// IDs are positions in --cluster, so removed members remain in the list.
	member.Entry.Existing, member.Entry.ListsRemoved = c.join, true
	return flags, member, nil
}
