package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kvorum/kvorum/internal/util/bounded"
	"github.com/kvorum/kvorum/internal/util/netutil"
)

const (
	etcdPrefix = "ETCD_"
	ownPrefix  = "KVORUM_"
)

// Dialect selects the defaults and validation rules of a command.
type Dialect int

const (
	// Serve is kvorum serve, which derives the advertised URLs from the listen URLs.
	Serve Dialect = iota
	// Etcd is kvorum etcd, or the binary invoked as etcd. It has the same flags, with etcd's
	// defaults.
	Etcd
)

// Input holds the sources that Load reads.
type Input struct {
	Dialect Dialect
	// Arguments are the command-line arguments after the command name.
	Arguments []string
	// Environment holds NAME=value pairs, as returned by os.Environ.
	Environment []string
	// ReadFile reads the configuration file and the password file. If it is nil, os.ReadFile is
	// used with a size limit.
	ReadFile func(path string) ([]byte, error)
}

// ErrUsage matches errors in the command line itself: an unknown flag or an invalid flag value.
var ErrUsage = errors.New("usage")

// Notice is a message to log once the logger has been created.
type Notice struct {
	Warn       bool
	Message    string
	Attributes []any // alternating keys and values, as in log/slog
}

// Log writes the notice to a logger.
func (n Notice) Log(logger *slog.Logger) {
	if n.Warn {
		logger.Warn(n.Message, n.Attributes...)
	} else {
		logger.Info(n.Message, n.Attributes...)
	}
}

// Text formats the notice for a command's output, as "message (key: value, key: value)".
func (n Notice) Text() string {
	var details []string
	for i := 0; i+1 < len(n.Attributes); i += 2 {
		details = append(details, fmt.Sprintf("%v: %v", n.Attributes[i], n.Attributes[i+1]))
	}
	return strings.TrimSuffix(n.Message+" ("+strings.Join(details, ", ")+")", " ()")
}

// source is the origin of a value.
type source int

const (
	fromDefault source = iota
	fromEnvironment
	fromCommandLine
	fromFile
)

type value struct {
	text string
	from source
}

// Config holds the value of every flag. Except for Warn, its methods are safe for concurrent use.
type Config struct {
	input   Input
	dialect Dialect
	values  map[string]value
	gates   map[string]bool
	// removed holds the values of flags that only older versions of etcd have.
	removed map[string]string
	// overridden lists the flags and variables that the configuration file disabled.
	overridden []string
	// empty maps the flags that a source has left empty to their spelling there; see noteEmpty.
	empty map[string]string
	// unapplied holds the values that were ignored.
	unapplied []unappliedSetting
	// Notices are the messages to log at startup.
	Notices []Notice
	// Path is the path of the configuration file, if there is one.
	Path string
}

// Load reads the command line, the environment and the configuration file. It validates each flag
// individually; NodeConfig validates their combination.
func Load(in Input) (*Config, error) {
	if in.ReadFile == nil {
		in.ReadFile = readWithLimit
	}
	line := &settings{dialect: in.Dialect}
	if err := line.readArguments(in.Arguments); err != nil {
		if errors.As(err, new(lateError)) {
			return nil, err
		}
		return nil, usageError{err}
	}
	given := line
	if !line.helpOrVersion() {
		var err error
		if given, err = readRest(line, in); err != nil {
			return nil, err
		}
	}
	c := &Config{
		dialect: in.Dialect, values: make(map[string]value), Notices: given.notices,
		Path: given.path, removed: given.removed, overridden: given.overridden,
		empty: given.empty, unapplied: given.unapplied, input: in,
	}
	for i := range table {
		c.values[table[i].Name] = value{text: table[i].Default}
	}
	for _, s := range given.list {
		c.values[s.name] = value{s.text, s.from}
	}
	if c.Path != "" {
		c.values["config-file"] = value{c.Path, fromFile}
	}
	if err := c.addGates(given); err != nil {
		return nil, err
	}
	if given.helpOrVersion() {
		return c, nil
	}
	return c, c.finish()
}

// KernelTuning returns the value of --kernel-tuning, for use before the program executes itself
// again. It does not consume a configuration file that is a pipe. If the flags are invalid, it
// returns the default and leaves the error to Load.
func KernelTuning(arguments, environment []string) bool {
	c, err := Load(Input{
		Arguments: arguments, Environment: environment,
		ReadFile: func(path string) ([]byte, error) {
			if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
				return []byte("{}"), err
			}
			return readWithLimit(path)
		},
	})
	return err != nil || c.Bool("kernel-tuning")
}

// readRest combines the command line with the environment and the configuration file.
func readRest(line *settings, in Input) (*settings, error) {
	path := line.configPath(in.Environment)
	if path == "" {
		return line, line.eachVariable(in, line.setFromVariable)
	}
	file := &settings{dialect: in.Dialect, path: path}
	if err := file.readFile(path, in.ReadFile); err != nil {
		return nil, err
	}
	return file, file.mergeWithFile(line, in)
}

// usageError marks an error as ErrUsage.
type usageError struct{ error }

func (e usageError) Unwrap() error      { return e.error }
func (usageError) Is(target error) bool { return target == ErrUsage }

// finish rejects unsupported values, runs the deferred checks, and adds warnings for deprecated and
// ignored flags.
func (c *Config) finish() error {
	for i := range table {
		f := &table[i]
		v := c.values[f.Name]
		if v.from == fromDefault {
			continue
		}
		if err := f.check(v.text); err != nil { // settings.set skipped this check
			if f.UsedWith != "" && c.Bool(f.UsedWith) {
				return fmt.Errorf("invalid value %q for --%s: %w", v.text, f.Name, err)
			}
			c.Warn("ignoring an invalid value; using the default", "flag", f.Name,
				"value", v.text, "default", f.Default, "error", err.Error())
			c.values[f.Name] = value{text: f.Default}
			continue
		}
		if err := c.checkInterval(f); err != nil {
			return err
		}
		if text, ok := deprecated[f.Name]; ok {
			c.Warn(text)
		}
		if f.NoEffect != "" {
			c.Warn("flag is accepted but has no effect in Kvorum", "flag", f.Name, "value",
				redacted(f.Name, v.text), "reason", f.NoEffect)
		}
	}
	c.Notices = append(c.Notices, gateNotices(c.values["feature-gates"].text)...)
	c.warnOfRemoved()
	return nil
}

// addGates merges the gates that were set through their old flags into --feature-gates.
func (c *Config) addGates(given *settings) error {
	text := c.values["feature-gates"].text
	set, err := parseGates(text)
	if err != nil {
		return fmt.Errorf("--feature-gates: %w", err)
	}
	for _, old := range given.gates {
		if _, both := set[old.gate]; both {
			c.Warn("flag is ignored because --feature-gates overrides it", "flag", old.name)
			continue
		}
		text = strings.Trim(text+","+old.gate+"="+old.text, ",")
	}
	v := c.values["feature-gates"]
	v.text = text
	c.values["feature-gates"] = v
	c.gates = gatesOf(text)
	return nil
}

// Warn adds a warning to Notices.
func (c *Config) Warn(message string, attributes ...any) {
	c.Notices = append(c.Notices, Notice{Warn: true, Message: message, Attributes: attributes})
}

// get returns the value of a flag. It panics if the name is not in the table, which is a
// programming error.
func (c *Config) get(name string) value {
	v, ok := c.values[name]
	if !ok {
		panic("config: unknown flag " + name)
	}
	return v
}

// Dialect returns the dialect in which the flags were read.
func (c *Config) Dialect() Dialect { return c.dialect }

// Given reports whether the flag was set by any source.
func (c *Config) Given(name string) bool { return c.get(name).from != fromDefault }

// GivenHere reports whether the flag was set on the command line or in the configuration file. It
// excludes the environment, which may be intended for other commands.
func (c *Config) GivenHere(name string) bool { return c.get(name).from > fromEnvironment }

// Text returns the value of a flag as a string.
func (c *Config) Text(name string) string { return c.get(name).text }

// Bool returns the value of a boolean flag.
func (c *Config) Bool(name string) bool {
	on, err := strconv.ParseBool(c.Text(name))
	mustHaveBeenChecked(name, err)
	return on
}

// Number returns the value of an integer flag, capped at math.MaxInt64.
func (c *Config) Number(name string) int64 {
	n, err := strconv.ParseInt(c.Text(name), 0, 64)
	if !errors.Is(err, strconv.ErrRange) {
		mustHaveBeenChecked(name, err)
	}
	return n
}

// Int returns Number, clamped to the range of int.
func (c *Config) Int(name string) int {
	return int(max(math.MinInt, min(c.Number(name), math.MaxInt)))
}

// Duration returns the value of a duration flag.
func (c *Config) Duration(name string) time.Duration {
	d, err := time.ParseDuration(c.Text(name))
	mustHaveBeenChecked(name, err)
	return d
}

// List returns the nonempty elements of a comma-separated flag.
func (c *Config) List(name string) []string {
	return netutil.SplitAddress(c.Text(name))
}

// Gate reports whether a feature gate is enabled.
func (c *Config) Gate(name string) bool {
	on, ok := c.gates[name]
	if !ok {
		panic("config: unknown feature gate " + name)
	}
	return on
}

func mustHaveBeenChecked(name string, err error) {
	if err != nil {
		panic(fmt.Sprintf("config: --%s was read as the wrong type: %v", name, err))
	}
}

// maxFileBytes limits the size of the configuration file.
const maxFileBytes = 1 << 20

// readWithLimit reads a file of at most maxFileBytes.
func readWithLimit(path string) ([]byte, error) { return bounded.ReadFile(path, maxFileBytes) }

// settings collects the flags that the sources set, while they are being parsed.
type settings struct {
	dialect Dialect
	list    []setting
	gates   []oldGate
	notices []Notice
	path    string
	// removed, overridden, empty and unapplied become the fields of Config with these names.
	removed    map[string]string
	overridden []string
	empty      map[string]string
	unapplied  []unappliedSetting
}

// noteReplaced records a value that has lost against another one for the same flag.
func (s *settings) noteReplaced(name, text, problem string) {
	s.unapplied = append(s.unapplied, unappliedSetting{
		flag: Lookup(canonical(name)), text: text, problem: problem, replaced: true,
	})
}

func (s *settings) warn(message string, attributes ...any) {
	s.notices = append(s.notices, Notice{Warn: true, Message: message, Attributes: attributes})
}

type setting struct {
	name, text string
	from       source
	// as is the flag name as the user wrote it: the current name or an older one.
	as string
}

// oldGate is a feature gate that was set through its old --experimental- flag.
type oldGate struct{ name, gate, text string }

func (s *settings) find(name string) *setting {
	for i := range s.list {
		if s.list[i].name == name {
			return &s.list[i]
		}
	}
	return nil
}

// helpOrVersion reports whether --help or --version is set, in which case the other sources are not
// read.
func (s *settings) helpOrVersion() bool {
	return slices.ContainsFunc(s.list, func(v setting) bool {
		on, _ := strconv.ParseBool(v.text)
		return on && (v.name == "help" || v.name == "version")
	})
}

func (s *settings) configPath(environment []string) string {
	if v := s.find("config-file"); v != nil && v.text != "" {
		return v.text
	}
	for _, variable := range Lookup("config-file").Variables() {
		if text := lookUp(environment, variable); text != "" {
			return text
		}
	}
	return ""
}

func lookUp(environment []string, name string) string {
	for _, e := range environment {
		if key, text, ok := strings.Cut(e, "="); ok && key == name {
			return text
		}
	}
	return ""
}

// set records a value under the current or an older name of a flag. as is the spelling to use in
// messages, such as --name or ETCD_NAME.
func (s *settings) set(name, as, text string, from source) error {
	if _, ok := removedFlags[name]; ok {
		s.setRemoved(name, text)
		return nil
	}
	if gate, ok := experimentalGates[name]; ok {
		if _, err := strconv.ParseBool(text); err != nil {
			return fmt.Errorf("invalid value %q for %s: expected true or false", text, as)
		}
		s.notices = append(s.notices, Notice{
			Warn: true, Message: "flag is deprecated; use the feature gate instead",
			Attributes: []any{"flag", name, "instead", "--feature-gates=" + gate + "=" + text},
		})
		s.gates = slices.DeleteFunc(s.gates, func(g oldGate) bool { return g.name == name })
		s.gates = append(s.gates, oldGate{name, gate, text})
		return nil
	}
	given := name
	if name = canonical(given); name != given {
		s.notices = append(s.notices, Notice{
			Warn: true, Message: "flag is deprecated; use its new name instead",
			Attributes: []any{"flag", given, "instead", "--" + name},
		})
	}
	f := Lookup(name)
	if f == nil {
		return fmt.Errorf("unknown flag %s", as)
	}
	text = f.normalize(text, s.dialect)
	if err := f.check(text); err != nil && !f.checkedWhenUsed(from) {
		return fmt.Errorf("invalid value %q for %s: %w", text, as, err)
	}
	// Commas alone are what remains of a list of unset variables.
	if len(netutil.SplitAddress(text)) == 0 && (from != fromFile || text != "") {
		s.noteEmpty(name, as)
	}
	old := s.find(name)
	if old == nil {
		s.list = append(s.list, setting{name, text, from, given})
		return nil
	}
	// A template for several versions of etcd has both names of a flag. Within one source, the
	// current name wins, as in etcd 3.7. Otherwise, the source that was read first does.
	if old.as != given && (given != name || old.from != from) {
		s.warn("setting is ignored because the flag is also set under its other name",
			"setting", as, "flag", old.as)
		return nil
	}
	old.as = given
	s.noteReplaced(name, old.text, as+" overrides another value for "+name)
	old.text = text
	return nil
}

// canonical returns the name of a flag in etcd 3.7.
func canonical(name string) string {
	return cmp.Or(experimental[name], name)
}

// has reports whether a flag was set under exactly this name.
func (s *settings) has(name string) bool {
	if v := s.find(canonical(name)); v != nil {
		return v.as == name
	}
	_, removed := s.removed[name]
	return removed || slices.ContainsFunc(s.gates, func(g oldGate) bool { return g.name == name })
}

// LoadFlags reads a member's flags from args, the process's environment and the configuration file.
func LoadFlags(dialect Dialect, args []string) (*Config, error) {
	return Load(Input{Dialect: dialect, Arguments: args, Environment: os.Environ()})
}
