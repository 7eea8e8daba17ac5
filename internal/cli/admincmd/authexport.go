package admincmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/clientflags"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

type authExportCommand struct {
	connect      clientflags.Flags
	format, path string
}

func newAuthExportCommand() *cobra.Command {
	c := &authExportCommand{}
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write the users, roles and prefix quotas to a file",
		Long: `Write the users, roles and prefix quotas to a file for "kvorum auth import".
The file is sorted, and has no passwords or their hashes. This requires the role root, and also
works with etcd.`,
		Example: "  kvorum auth export --file access.yaml\n  kvorum auth export -o json",
		Args:    cmdutil.ExactArgs(),
		RunE:    c.run,
	}
	c.connect.Add(cmd)
	cmd.Flags().StringVarP(&c.format, "output", "o", "",
		"file `format`: yaml or json (default: by the name of --file, otherwise yaml)")
	cmd.Flags().StringVar(&c.path, "file", "", "write to this `file` instead of standard output")
	return cmd
}

func (c *authExportCommand) run(cmd *cobra.Command, _ []string) error {
	if c.format != "" && c.format != "yaml" && c.format != "json" {
		return usage.Errorf("invalid --output %q: expected yaml or json", c.format)
	}
	conn, err := c.connect.Client()
	if err != nil {
		return err
	}
	defer conn.Close()
	cluster := policyClient{conn, c.connect.Timeout, terminal.NewProgress(cmd.ErrOrStderr())}
	p, _, err := cluster.read(cmd.Context())
	if err != nil {
		return err
	}
	format := cmp.Or(c.format, strings.TrimPrefix(strings.ToLower(filepath.Ext(c.path)), "."))
	text, err := encodePolicy(p, format == "json")
	if err != nil {
		return err
	}
	if len(p.users)+len(p.roles)+len(p.quotas) == 0 && cmdutil.WouldDiscard(c.path, text) {
		return fmt.Errorf("the cluster has no users, roles or quotas, so %s was not replaced: "+
			"check --endpoints, or delete the file to write an empty export", c.path)
	}
	if err := cmdutil.WriteExport(cmd.Context(), cmd.OutOrStdout(), c.path, text); err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "Exported %s, %s and %s.\n",
		textutil.Pluralize(len(p.users), "user"), textutil.Pluralize(len(p.roles), "role"),
		textutil.Pluralize(len(p.quotas), "quota"))
	return nil
}

// encodePolicy returns a file that an import reads as p.
func encodePolicy(p policy, asJSON bool) ([]byte, error) {
	var text bytes.Buffer
	var err error
	if asJSON {
		encoder := json.NewEncoder(&text)
		encoder.SetIndent("", "  ")
		err = encoder.Encode(p.file())
	} else {
		encoder := yaml.NewEncoder(&text)
		encoder.SetIndent(2)
		err = errors.Join(encoder.Encode(p.file()), encoder.Close())
	}
	if err != nil {
		return nil, err
	}
	if text.Len() > maxPolicyBytes {
		return nil, fmt.Errorf("the export exceeds the %d MiB that an import accepts",
			maxPolicyBytes>>20)
	}
	// A name can be any text, and old releases of etcd stored invalid ranges.
	parsed, err := parsePolicy(text.Bytes())
	if err == nil && !reflect.DeepEqual(parsed.file(), p.file()) {
		err = errors.New("a name would change")
	}
	if err != nil {
		return nil, progname.Errorf("the export could not be imported again (%w); check \"kvorum "+
			"user list\" and \"kvorum role list\" for unusual names", err)
	}
	return text.Bytes(), nil
}
