package config

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kvorum/kvorum/internal/util/textutil"
	"github.com/kvorum/kvorum/internal/util/usage"
)

// etcd ignores unknown keys and variables, and all flags beside a configuration file. Many working
// deployments have such settings, so this file rejects only those that leave a protection off.

// unappliedSetting is a value that a source has, but that the member does not use.
type unappliedSetting struct {
	// flag is the flag that the value was meant for. It is nil if no flag has a similar name.
	flag *Flag
	// related is the result of relatedProtection, if flag is nil.
	related *Flag
	text    string
	// problem tells the operator where the setting is, and why it has no effect.
	problem string
	// key is set for an unknown key of the configuration file, and includes its block.
	key string
	// replaced is set if a later or a higher-ranking value for the same flag has won.
	replaced bool
}

// securityWord matches a part of a name that suggests a security setting, whether or not it exists.
var securityWord = textutil.Regexp(`(^|[-_.])(allowed|audit|auth|authentication|ca|cacert|` +
	`cert|ciphers?|crl|encrypt(ion)?|forbid|m?tls|password|security|ssl)([-_.]|$)`)

// looseningWord matches a part of a name that turns a check off.
var looseningWord = textutil.Regexp(`(^|[-_.])(insecure|skip)([-_.]|$)`)

// checkUnapplied returns an error if the member ignores a setting that matters.
func (s *builder) checkUnapplied(matters func(unappliedSetting) bool) error {
	var problems []string
	for _, u := range s.flags.unapplied {
		if matters(u) {
			problems = append(problems, u.problem)
		}
	}
	if len(problems) == 0 || s.forCommand {
		return nil
	}
	return usage.Errorf("the member would ignore a setting that protects its data: %s: correct "+
		"or remove the setting", strings.Join(problems, "; "))
}

// losesProtection reports whether u requests a protection that is not in force.
func (c *Config) losesProtection(u unappliedSetting) bool {
	f := u.flag
	if f == nil {
		isSecurity := securityWord().MatchString(u.key) && !looseningWord().MatchString(u.key)
		return (u.related != nil || isSecurity) && !isOff(u.text)
	}
	used := c.Text(f.Name)
	switch {
	case f.has(isListener):
		// An unset flag selects no listener, or one that only this machine can reach.
		return strings.Contains(u.text, "https://") && c.Given(f.Name) &&
			strings.Contains(used, "http://") && !strings.Contains(used, "https://")
	case !f.has(protects), u.text == "":
		return false
	case f.has(needsTLS) && !c.requestsTLS(f):
		// Clients of etcd have variables such as ETCD_CA_FILE, and may share the environment.
		return false
	case f.Name == "bcrypt-cost", f.Name == "auth-token-ttl":
		return c.isStricter(f.Name, u.text) && used == f.Default
	case f.Name == "auth-token" && u.key == "":
		// Bitnami's chart selects JWTs even beside a file. Simple tokens protect just as well.
		return false
	case f.Kind == Bool:
		return !isOff(u.text) && !c.Bool(f.Name) && !c.isImplied(f.Name)
	case u.text == used, u.text == f.Default:
		return false
	case used == "", used == f.Default:
		return true
	}
	return f.has(cumulative) || (f.has(restricts) && !u.replaced)
}

// requestsTLS reports whether a port that f configures has a URL with TLS, even an ignored one.
func (c *Config) requestsTLS(f *Flag) bool {
	clients := []string{
		"listen-client-urls", "listen-client-http-urls", "listen-metrics-urls", "listen-rest-urls",
	}
	peers := []string{"listen-peer-urls", "initial-cluster"}
	flags := []string{"join"} // a member that joins verifies the others with both CAs
	switch {
	case f.has(forPeers):
		flags = append(flags, peers...)
	case f.Name == "cipher-suites", f.Name == "tls-min-version":
		flags = slices.Concat(flags, clients, peers)
	default:
		flags = append(flags, clients...)
	}
	isApplied := func(flag string) bool { return hasSecureURL(c.Text(flag)) }
	isIgnored := func(u unappliedSetting) bool {
		return u.flag != nil && slices.Contains(flags, u.flag.Name) && hasSecureURL(u.text)
	}
	return slices.ContainsFunc(flags, isApplied) || slices.ContainsFunc(c.unapplied, isIgnored)
}

// isStricter reports whether text is a higher --bcrypt-cost, or a shorter --auth-token-ttl, than
// the one in use. An invalid number counts as stricter.
func (c *Config) isStricter(name, text string) bool {
	n, err := strconv.ParseInt(text, 0, 64)
	if name == "bcrypt-cost" {
		return err != nil || n > c.Number(name)
	}
	return err != nil || n < c.Number(name)
}

// isImplied reports whether another flag provides the protection of a boolean one.
func (c *Config) isImplied(name string) bool {
	for implied, by := range map[string]string{
		"client-cert-auth": "trusted-ca-file", "auto-tls": "cert-file",
	} {
		if port, found := strings.CutSuffix(name, implied); found {
			return c.Text(port+by) != ""
		}
	}
	return false
}

// misplacesData reports whether a new member would start in another directory or cluster than u
// names, where it would acknowledge writes that the operator's cluster never gets.
func (s *builder) misplacesData(u unappliedSetting) bool {
	if u.flag == nil || u.text == "" || s.started || s.flags.Text(u.flag.Name) != u.flag.Default {
		return false
	}
	switch u.flag.Name {
	case "data-dir": // the container image names its working directory
		return !isWithinOrTimeout(s.Server.DataDir, u.text)
	case "initial-cluster":
		return !s.HasPeers && strings.Contains(u.text, ",")
	case "join":
		return !s.HasPeers
	case "discovery-srv", "discovery-endpoints":
		return !s.HasPeers && !s.excludesDiscovery()
	}
	return u.flag.Name == "initial-snapshot"
}

// isOff reports whether a value requests nothing, whatever the type of its setting is.
func isOff(text string) bool {
	on, err := strconv.ParseBool(yamlBool(text))
	return text == "" || (err == nil && !on)
}

// synonyms maps the names of etcd 2 and of other programs to flags.
var synonyms = map[string]string{
	"ca-file": "trusted-ca-file", "client-ca-file": "trusted-ca-file",
	"peer-ca-file": "peer-trusted-ca-file", "root-password": "initial-root-password",
}

// extraSuffix matches an ending that is often added to the name of a flag.
var extraSuffix = textutil.Regexp(`-(file|path|url)$`)

// intendedFlag returns the flag that an unknown name was probably meant for, or nil. block is the
// block of the configuration file that has the name, if any.
func intendedFlag(block, name string) *Flag {
	candidates := make(map[string]string) // from a spelling to its flag
	for i := range table {
		if name := table[i].Name; name != "help" && name != "version" {
			candidates[name] = name
		}
	}
	maps.Copy(candidates, blocks[block])
	for synonym, flag := range synonyms {
		candidates[synonym] = cmp.Or(blocks[block][flag], flag)
	}
	name = strings.ReplaceAll(name, "_", "-")
	spellings := []string{name, extraSuffix().ReplaceAllString(name, "")}
	if strings.Contains(name, "-") { // KVORUM_CERT and KVORUM_KEY belong to the client commands
		spellings = append(spellings, name+"-file")
	}
	for _, spelling := range spellings {
		if flag, found := candidates[spelling]; found {
			return Lookup(flag)
		}
	}
	return Lookup(candidates[similarName(name, keysOf(candidates))])
}

// relatedProtection returns the longest of Kvorum's own protections whose words all occur in an
// unknown name, or nil. It finds invented names, such as archive-dir and read-only-console.
func relatedProtection(name string) (related *Flag) {
	isMissing := func(word string) bool { return !strings.Contains(name, word) }
	for i := range table {
		f := &table[i]
		matches := f.Group == Own && f.has(protects) &&
			!slices.ContainsFunc(strings.Split(f.Name, "-"), isMissing)
		if matches && (related == nil || len(f.Name) > len(related.Name)) {
			related = f
		}
	}
	return related
}

// similarName returns the one of names that name is a misspelling of, or "".
func similarName(name string, names []string) (similar string) {
	letters := strings.NewReplacer("-", "", "_", "").Replace
	name = letters(name)
	limit := min(len(name)/4, 3)
	for _, candidate := range names {
		if distance := textutil.Distance(name, letters(candidate)); distance <= limit {
			similar, limit = candidate, distance-1
		}
	}
	return similar
}

// UnappliedSecurity describes the protections that have been edited in the configuration file since
// a member started with c.
func (c *Config) UnappliedSecurity() (all []string) {
	next, err := c.Reload()
	if next == nil || err != nil { // the startup checks report the error
		return nil
	}
	for _, name := range keysOf(c.values) {
		if Lookup(name).has(protects) && next.Text(name) != c.Text(name) && c.Path != "" {
			all = append(all, "the change of "+name+" in "+c.Path+" requires a restart")
		}
	}
	return all
}
