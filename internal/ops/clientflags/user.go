package clientflags

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/secret"
	"github.com/kvorum/kvorum/internal/util/usage"
	"github.com/spf13/cobra"
	"golang.org/x/term"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// User holds the credentials for a cluster that has authentication enabled.
type User struct {
	user, password string
	prompted       string // the password that AskPassword returned
	cmd            *cobra.Command
}

// Add registers --user and --password on cmd.
func (f *User) Add(cmd *cobra.Command) {
	f.cmd = cmd
	cmd.Flags().StringVar(&f.user, "user", "",
		"user to authenticate as, NAME or NAME:PASSWORD; prompts for a missing password (env "+
			"KVORUM_USER or ETCDCTL_USER)")
	cmd.Flags().StringVar(&f.password, "password", "",
		"password for --user; visible to other local users in the process list (env "+
			"KVORUM_PASSWORD or ETCDCTL_PASSWORD)")
}

// Credentials returns the user name and password, which are empty if no user is set. It prompts for
// a missing password once and caches the result.
func (f *User) Credentials() (user, password string, err error) {
	user, password = flagOrEnv(f.user, "USER"), flagOrEnv(f.password, "PASSWORD")
	if user == "" {
		if password != "" {
			return "", "", usage.Errorf("--password requires --user: specify the user name")
		}
		return "", "", nil
	}
	if password != "" {
		return user, password, nil
	}
	if name, given, found := strings.Cut(user, ":"); found {
		if name == "" { // the client would send anonymous requests
			return "", "", usage.Errorf("the user name is empty: pass --user NAME:PASSWORD")
		}
		return name, given, nil
	}
	if f.prompted == "" {
		f.prompted, err = AskPassword(f.cmd, "Password for "+user+": ", "password")
	}
	return user, f.prompted, err
}

// maxPasswordBytes limits a password read from standard input. bcrypt uses only 72 bytes.
const maxPasswordBytes = 4096

// AskPassword reads a password from the terminal without echo, or else from one line of standard
// input. flag is the name of the flag of cmd that can supply the password instead.
func AskPassword(cmd *cobra.Command, prompt, flag string) (string, error) {
	if flags := cmd.Flags(); flag != "password" && flags.Changed("password") &&
		flagOrEnv(flags.Lookup("user").Value.String(), "USER") == "" {
		return "", usage.Errorf("--password is the password for --user: pass the new password "+
			"with --%s", flag)
	}
	in, out := cmd.InOrStdin(), cmd.ErrOrStderr()
	if file, ok := in.(*os.File); ok && term.IsTerminal(int(file.Fd())) {
		fmt.Fprint(out, prompt)
		b, err := readHidden(cmd.Context(), int(file.Fd()))
		fmt.Fprintln(out)
		if err != nil {
			return "", fmt.Errorf("failed to read the password: %w", err)
		}
		return string(b), nil
	}
	// Decoding comes first, because a line of UTF-16 does not end at the byte of a line feed.
	text := transform.NewReader(in, unicode.BOMOverride(transform.Nop))
	line, err := procgroup.Interruptible(cmd.Context(), func() (string, error) {
		return bufio.NewReader(io.LimitReader(text, maxPasswordBytes)).ReadString('\n')
	})
	if err != nil && err != io.EOF {
		return "", fmt.Errorf("failed to read the password: %w", err)
	}
	if line == "" {
		return "", usage.Errorf("no password was provided: use --%s or standard input", flag)
	}
	return secret.FromText([]byte(line)), nil
}

// readHidden reads a line from a terminal without echo. If ctx is canceled, for example by Ctrl-C,
// it restores the terminal and returns an error.
func readHidden(ctx context.Context, terminal int) ([]byte, error) {
	before, err := term.GetState(terminal)
	if err != nil {
		return nil, err
	}
	line, err := procgroup.Interruptible(ctx, func() ([]byte, error) {
		return term.ReadPassword(terminal)
	})
	if ctx.Err() != nil {
		return nil, errors.Join(errors.New("interrupted"), term.Restore(terminal, before))
	}
	return line, err
}
