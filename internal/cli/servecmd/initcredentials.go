package servecmd

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/servecmd/provision"
	"github.com/kvorum/kvorum/internal/util/flagcheck"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// This file has the flags and the output of "kvorum init" for revocations and key rotations.

func addRotationFlags(f *pflag.FlagSet, r *provision.Request) {
	f.StringVar(&r.RotateCA, "rotate-ca", "",
		"perform this `STEP` of replacing both CAs: trust, then switch, then finish; "+
			"undo returns to the previous step")
	f.BoolVar(&r.RotateArchiveKey, "rotate-archive-key", false,
		"encrypt new backups with a new key, and keep the old keys for reading")
	f.StringVar(&r.RebuildFrom, "rebuild-from", "",
		"recreate a lost DIR from this `DIRECTORY`, which has a copy of each member's /etc/kvorum")
	flagcheck.MarkPath(f, "rebuild-from")
}

// printExpiry prints what to do before the first certificate expires.
func printExpiry(out io.Writer, dir string, result provision.Result) {
	date := result.Expires.UTC().Format(time.DateOnly)
	dir = textutil.ShellWord(filepath.Clean(dir))
	switch {
	case result.Rotation != nil && result.Rotation.Step == provision.StepTrust:
		fmt.Fprintf(out, "The current certificates are valid until %s.\n", date)
	case result.CAExpiresFirst:
		fmt.Fprintf(out, "A CA expires on %s. Before then, run: kvorum init %s --rotate-ca %s\n",
			date, dir, provision.StepTrust)
	default:
		fmt.Fprintf(out, "Before %s, run: kvorum init %s --renew\n", date, dir)
	}
}

// printRevocations prints what must happen before and after the members are installed.
func printRevocations(out io.Writer, dir string, result provision.Result, allMoved bool) {
	if len(result.Revoked) == 0 {
		return
	}
	fmt.Fprintln(out)
	knowsSecrets := false
	for _, r := range result.Revoked {
		if r.Partial {
			fmt.Fprintf(out,
				"Revoked only the certificates that were issued to %s since the rebuild.\n", r.Name)
			continue
		}
		fmt.Fprintf(out, "Revoked the certificates of %s.", r.Name)
		switch {
		case allMoved:
		case r.Moved:
			fmt.Fprintf(out, " Install %s first, and another member only after the move.", r.Name)
		case r.IsMember && r.Reissued:
			fmt.Fprintf(out, " If its machine is running, stop %s, and install it first.", r.Name)
		case r.IsMember:
			fmt.Fprintf(out, " If it is still a member, first run: kvorum member remove %s", r.Name)
		}
		fmt.Fprintln(out)
		knowsSecrets = knowsSecrets || r.IsMember
	}
	fmt.Fprintln(out, "They remain valid until you install one of the members below, which passes "+
		"the list on to all.")
	if result.Rotation != nil && result.Rotation.Keyless {
		fmt.Fprintln(out, "A member that has missed a step of the CA rotation may ignore the list "+
			"until you install it too.")
	}
	if result.PredatesRevocation {
		fmt.Fprintln(out, "A member that release 0.5.0 has configured ignores the list until you "+
			"upgrade it, install it with\n--force, and restart it.")
	}
	if !knowsSecrets {
		return
	}
	fmt.Fprintln(out, "\nA former machine still has a copy of the data, root's initial "+
		"password, and access to the backup.\nUnless you wipe its disks, change its credentials "+
		"for the storage, and run:\n  kvorum user passwd root")
	if result.Settings["archive"] != "" {
		fmt.Fprintf(out, "  kvorum init %s --rotate-archive-key\n",
			textutil.ShellWord(filepath.Clean(dir)))
	}
}

// printWithdrawals prints when the withdrawal of a revocation takes effect.
func printWithdrawals(out io.Writer, requested []string, result provision.Result) {
	for _, target := range requested {
		if !slices.Contains(result.Unrevoked, target) {
			fmt.Fprintf(out, "\nNothing to undo for %s: the revocation was already withdrawn.\n",
				target)
		}
	}
	if len(result.Unrevoked) == 0 {
		return
	}
	fmt.Fprintf(out, "\nWithdrew the revocation of %s. The certificates are accepted again once you "+
		"install one of\nthe members below. Members with release 0.6.0 keep rejecting them.\n",
		strings.Join(result.Unrevoked, ", "))
	if result.Rotation != nil && result.Rotation.Keyless {
		fmt.Fprintln(out, "A revocation from before this CA rotation stays, because only the old "+
			"CAs could withdraw it.")
	}
}

// checkRevocations returns an error if a removed client keeps a valid certificate.
func checkRevocations(result provision.Result) error {
	var names []string
	for _, r := range result.Revoked {
		if r.Partial {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the directory was updated, but has no record of the certificates of %s "+
		"from before the rebuild, which are still valid: complete the CA rotation, including "+
		"--rotate-ca %s; until then, only revoking the user's roles denies access",
		strings.Join(names, ", "), provision.StepFinish)
}

// printRotationSteps prints what follows the installation of the members.
func printRotationSteps(out io.Writer, dir string, r provision.Request, result provision.Result) {
	path := func(name string) string { return textutil.ShellWord(filepath.Join(dir, name)) }
	if r.RotateArchiveKey {
		fmt.Fprintf(out, "\nTo encrypt new backups with the new key, do a rolling restart. "+
			"Give %s to all\nprograms that read the backup.\n", path("archive.key"))
	}
	if result.Rotation == nil {
		return
	}
	next := func(step string) {
		fmt.Fprintf(out, "When \"kvorum check production\" reports no member without this step, "+
			"run:\n  kvorum init %s --rotate-ca %s\n", path(""), step)
	}
	switch result.Rotation.Step {
	case "":
		fmt.Fprintf(out, "\nThe CA rotation is canceled: give every client the new %s.\n",
			path("ca.crt"))
	case provision.StepTrust:
		fmt.Fprintf(out, "\nCA rotation, step 1 of 3: give every client the new %s, which has "+
			"both CAs.\n", path("ca.crt"))
		if r.RebuildFrom != "" {
			fmt.Fprintf(out, "The clients' files are lost. Issue a certificate for each, and give "+
				"it to the client too:\n  kvorum init %s --client USER\n", path(""))
		}
		next(provision.StepSwitch)
	case provision.StepSwitch:
		fmt.Fprintf(out, "\nCA rotation, step 2 of 3: give every client its new certificate and "+
			"key from %s.\n", path("clients"))
		next(provision.StepFinish)
	case provision.StepFinish:
		fmt.Fprintf(out, "\nCA rotation, step 3 of 3: give every client the new %s, and do a "+
			"rolling restart\nto close the connections of the old certificates.\n", path("ca.crt"))
	}
}
