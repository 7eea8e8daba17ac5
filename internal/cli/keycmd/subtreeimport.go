package keycmd

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kvorum/kvorum/internal/cli/cmdutil"
	"github.com/kvorum/kvorum/internal/ops/subtree"
	"github.com/kvorum/kvorum/internal/util/procgroup"
	"github.com/kvorum/kvorum/internal/util/terminal"
	"github.com/kvorum/kvorum/internal/util/usage"
)

func newSubtreeImportCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Write the keys in a JSON, YAML or .env file",
		Long: `Write the keys in FILE, or in standard input if FILE is "-". The file is an export, a
flat or nested mapping in JSON or YAML, a .env file, or the output of "etcdctl get -w json". It is
in UTF-8, or in UTF-16 with a byte order mark. Nested data and .env files require --prefix.

Values are stored as written, and $NAME is not expanded. The items of a list become the keys 0, 1, 2
and so on. Keys that already have the same value are not written. An updated key keeps its lease.` +
			subtreeAtomicityHelp,
		Example: `  kvorum subtree import app.yaml --dry-run
  kvorum subtree import app.yaml --prefix /app/staging/ --prune
  kvorum subtree import .env.production --prefix /shop/env/`,
		Args: cmdutil.ExactArgs("FILE"),
	}
	change := addSubtreeChangeFlags(cmd)
	input := addSubtreeInputFlags(cmd)
	prune := cmd.Flags().Bool("prune", false,
		"delete keys under the prefix that are not in the file and have no lease")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		file, err := input.read(cmd, args[0], change.limits.RequestBytes)
		if err != nil {
			return err
		}
		return change.run(cmd, func(s subtree.Source) (*subtree.Plan, error) {
			return s.PlanImport(cmd.Context(), file, *prune)
		})
	}
	return cmd
}

// subtreeFileFlags are the flags that describe the format of a file.
type subtreeFileFlags struct {
	formatFlag, format, separator string
}

func (f *subtreeFileFlags) add(flags *pflag.FlagSet, formatFlag, shorthand, byDefault string) {
	f.formatFlag = formatFlag
	flags.StringVarP(&f.format, formatFlag, shorthand, "",
		"file `format`: "+subtree.FormatNames+" (default: "+byDefault+")")
	flags.StringVar(&f.separator, "separator", "/",
		"`text` between the segments of a key in nested data")
}

func (f *subtreeFileFlags) options(name string) (subtree.FileOptions, error) {
	format, err := subtree.ParseFormat(f.format)
	if err != nil {
		return subtree.FileOptions{}, usage.Errorf("invalid --%s %q: %w", f.formatFlag, f.format,
			err)
	}
	return subtree.FileOptions{Format: format, Name: name, Separator: f.separator}, nil
}

// subtreeInput reads a FILE argument according to --format, --separator and --prefix.
type subtreeInput struct {
	file   subtreeFileFlags
	prefix string
}

func addSubtreeInputFlags(cmd *cobra.Command) *subtreeInput {
	in := &subtreeInput{}
	in.file.add(cmd.Flags(), "format", "", "by the file's name and content")
	cmd.Flags().StringVar(&in.prefix, "prefix", "",
		"put the keys under this `prefix` instead of the one in the file")
	return in
}

// read reads the named file, or standard input for "-". maxValueBytes may be 0.
func (in *subtreeInput) read(
	cmd *cobra.Command, name string, maxValueBytes int,
) (subtree.File, error) {
	options, err := in.file.options(name)
	if err != nil {
		return subtree.File{}, err
	}
	file, err := procgroup.Interruptible(cmd.Context(), func() (subtree.File, error) {
		return readSubtreeFile(cmd.InOrStdin(), options, maxValueBytes)
	})
	if err == nil && cmd.Flags().Changed("prefix") {
		err = explainSubtreeError(file.SetPrefix(in.prefix))
	}
	return file, err
}

func readSubtreeFile(
	in io.Reader, options subtree.FileOptions, maxValueBytes int,
) (file subtree.File, err error) {
	name := options.Name
	if name == "-" {
		name = "standard input"
	} else {
		f, err := os.Open(name)
		if err != nil {
			return file, err
		}
		defer f.Close()
		in = f
	}
	stream := &io.LimitedReader{R: in, N: maxSubtreeFileBytes + 1}
	in = stream
	if f, ok := stream.R.(*os.File); ok {
		info, err := f.Stat()
		if start, seekErr := f.Seek(0, io.SeekCurrent); err == nil && seekErr == nil &&
			info.Mode().IsRegular() && info.Size() > start {
			in, stream.N = io.NewSectionReader(f, start, info.Size()-start), stream.N-info.Size()
		}
	}
	if stream.N > 0 {
		file, err = subtree.ReadFile(in, options, max(maxValueBytes, minValueLimitBytes))
	}
	switch {
	case stream.N <= 0:
		return file, fmt.Errorf("%s is larger than %s; split it into several files", name,
			terminal.Size(maxSubtreeFileBytes))
	case err != nil:
		return file, fmt.Errorf("%s: %w", name, err)
	}
	return file, nil
}
