package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
)

// Command is one step of a remedy.
type Command struct {
	// Args starts with "kvorum".
	Args []string `json:"args"`
	// Machine names the member on whose machine the command must run, in Dir if that is set. It is
	// "" for a client command, which needs the endpoints and the credentials of the cluster.
	Machine string `json:"machine,omitempty"`
	Dir     string `json:"dir,omitempty"`
	// User, if set, is the service's user on that machine, as whom root must run the command.
	User string `json:"user,omitempty"`
}

// String quotes the command for a POSIX shell.
func (c Command) String() string {
	var words []string
	if c.Dir != "" {
		words = []string{"cd", textutil.ShellWord(c.Dir), "&&"}
	}
	if c.User != "" {
		words = append(words, "runuser", "-u", textutil.ShellWord(c.User), "--")
	}
	for _, arg := range c.Args {
		words = append(words, textutil.ShellWord(arg))
	}
	return strings.Join(words, " ")
}

// quote formats the command as part of a sentence.
func (c Command) quote() string {
	if c.Machine != "" {
		return `"` + c.String() + `" on ` + c.Machine
	}
	return `"` + c.String() + `"`
}

// Setup is what a command on a member's machine needs. It has paths, but no credentials.
type Setup struct {
	// Flags select the member's data, backup and peer certificates. They are nil if it is embedded.
	Flags []string `json:",omitempty"`
	// File is the configuration file, if any. Dir is the working directory if a path is relative.
	File, Dir string `json:",omitempty"`
	// LogDir is on the disk of the Raft log. ArchiveKey is the path of the key file, if any.
	LogDir, ArchiveKey string `json:",omitempty"`
	// User is the value for Command.User.
	User string `json:",omitempty"`
	// Peers has a peer URL of each other member.
	Peers []string `json:",omitempty"`
}

// SetCaller prepares the remedies for the account with that name. The service's user must run their
// commands directly, because only root may use runuser.
func (f *Facts) SetCaller(name string) {
	for _, m := range f.Root.Members {
		if m.Setup != nil && m.Setup.User == name {
			m.Setup.User = ""
		}
	}
}

// commands fills in a template for a finding about m, which is zero for a whole store. The template
// has commands that are separated by " && ". These words are placeholders:
//
//	{member}                           the name of m
//	{rescue}                           the name of a new directory for snapshots
//	{config}, {file}, {log}, {peers}   parts of Setup, with which the command runs on a machine
//
// There is no command if a fact is unknown, because a default could select the wrong data.
func (s Store) commands(template string, m Member) []Command {
	if strings.HasPrefix(s.Name, anonymous) {
		return []Command{{Args: []string{"kvorum", "status", "--user", "root"}}}
	}
	all := s.fill(template, m)
	// Most client commands would act on the root instead of the logical cluster.
	applies := all != nil && (all[0].Machine != "" ||
		strings.HasPrefix(template, "kvorum cluster "))
	if s.Name != "" && !applies {
		return []Command{{Args: []string{"kvorum", "cluster", "status", s.Name}}}
	}
	return all
}

// fillOrHelp fills in the template of one command. If a fact is unknown, it shows the help instead.
func (s Store) fillOrHelp(template string, m Member) Command {
	if all := s.fill(template, m); all != nil {
		return all[0]
	}
	return Command{Args: strings.Fields(template[:strings.IndexAny(template, "-{")] + "--help")}
}

func (s Store) fill(template string, m Member) (all []Command) {
	if template == "" {
		return nil
	}
	machine, setup := s.machineFor(m)
	onMachine := map[string][]string{
		"{config}": setup.Flags, "{file}": {setup.File}, "{log}": {setup.LogDir},
		"{peers}": {strings.Join(setup.Peers, ",")},
	}
	for line := range strings.SplitSeq(template, " && ") {
		var c Command
		for word := range strings.FieldsSeq(line) {
			args, local := onMachine[word]
			switch {
			case local:
				c.Machine, c.Dir, c.User = machine, setup.Dir, setup.User
			case word == "{member}" && strings.HasPrefix(m.Name, "-"): // it would pass for a flag
				args = []string{m.ID}
			case word == "{member}":
				args = []string{m.label()}
			case word != "{rescue}":
				args = []string{word}
			case !m.Logical: // --all requires the root
				args = []string{fmt.Sprint("kvorum-rescue-", m.Figures.Revision)}
			}
			if cmp.Or(args...) == "" {
				return nil
			}
			c.Args = append(c.Args, args...)
		}
		all = append(all, c)
	}
	return all
}

// relayedCommand matches the commands in a member's error that lack flags. Such an error refers to
// --help for any other command.
var relayedCommand = textutil.Regexp(
	`"kvorum (recover|member (replace|remove) [0-9a-f][^"]*|archive accept ([^"]+))"`)

// completeRelayed adds the flags to the commands in the message of a finding about m.
func (s Store) completeRelayed(f *Finding, m Member) {
	for _, match := range relayedCommand().FindAllStringSubmatch(f.Message, -1) {
		c := Command{Args: strings.Fields("kvorum " + match[1])}
		switch location := match[3]; {
		case match[1] == "recover":
			c = s.fillOrHelp(recoverCommand, Member{})
		case location != "":
			_, setup := s.machineFor(m)
			location = strings.NewReplacer(`'\''`, "'", "'", "").Replace(location)
			c = Command{Args: append(c.Args[:3], location), Machine: m.label(), Dir: setup.Dir}
			c.User = setup.User
			if setup.ArchiveKey != "" {
				c.Args = append(c.Args, "--archive-key="+setup.ArchiveKey)
			}
		case s.Name != "": // the client flags would select the root
			c.Args = []string{"kvorum", "cluster", "status", s.Name}
		}
		f.quoted = append(f.quoted, c)
		f.Message = strings.Replace(f.Message, match[0], c.quote(), 1)
	}
}

// machineFor returns the machine of m or, if m is zero, of the member that has the newest data.
func (s Store) machineFor(m Member) (name string, setup Setup) {
	if m.label() == "" {
		for _, other := range s.Members {
			if other.Running && (!m.Running || other.Figures.Index > m.Figures.Index) {
				m = other
			}
		}
	}
	for _, machine := range append([]Member{m}, s.root...) {
		if machine.Name == m.Name && machine.Setup != nil {
			return machine.label(), *machine.Setup
		}
	}
	return "", setup
}

func (f *Finding) setCommands(all []Command) {
	var lines []string
	for _, c := range all {
		lines = append(lines, c.String())
	}
	f.Commands, f.Command = all, strings.Join(lines, " && ")
}

// AddClientFlags appends flags of the form --NAME=VALUE to the client commands that lack them.
func (all Findings) AddClientFlags(flags []string) {
	for i := range all {
		f, commands := &all[i], slices.Clone(all[i].Commands)
		for j, c := range commands {
			commands[j] = c.withClientFlags(flags)
		}
		f.setCommands(commands)
		for _, c := range f.quoted {
			r := strings.NewReplacer(c.quote(), c.withClientFlags(flags).quote())
			f.Message, f.Remedy = r.Replace(f.Message), r.Replace(f.Remedy)
		}
	}
}

func (c Command) withClientFlags(flags []string) Command {
	for _, flag := range flags {
		name, _, _ := strings.Cut(flag, "=")
		if c.Machine == "" && !slices.Contains(c.Args, name) && !slices.Contains(c.Args, "--help") {
			c.Args = append(slices.Clip(c.Args), flag)
		}
	}
	return c
}
