package admincmd

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.yaml.in/yaml/v3"

	"github.com/kvorum/kvorum/internal/cli/kvtext"
	"github.com/kvorum/kvorum/internal/kv/auth"
	"github.com/kvorum/kvorum/internal/kv/keyspace"
	"github.com/kvorum/kvorum/internal/util/budget"
	"github.com/kvorum/kvorum/internal/util/progname"
	"github.com/kvorum/kvorum/internal/util/textutil"
)

// maxPolicyBytes limits a policy file, which is parsed as a whole.
const maxPolicyBytes = 4 << 20

// policyFile is a policy as YAML or JSON. A missing section differs from an empty one: --prune
// leaves it alone.
type policyFile struct {
	Users  map[string]userEntry `json:"users" yaml:"users"`
	Roles  map[string]roleEntry `json:"roles" yaml:"roles"`
	Quotas *[]quotaEntry        `json:"quotas,omitempty" yaml:"quotas,omitempty"`
}

type userEntry struct {
	Roles []string `json:"roles" yaml:"roles,flow"`
}

type roleEntry struct {
	Permissions []permissionEntry `json:"permissions" yaml:"permissions"`
}

// prefixEntry is a prefix. Its fields are pointers, because the empty prefix selects all keys, and
// a field without a value must not.
type prefixEntry struct {
	Prefix       *string `json:"prefix,omitempty" yaml:"prefix,omitempty"`
	PrefixBase64 *string `json:"prefix_base64,omitempty" yaml:"prefix_base64,omitempty"`
}

type permissionEntry struct {
	Type           string `json:"type,omitempty" yaml:"type"`
	prefixEntry    `yaml:",inline"`
	Key            *string `json:"key,omitempty" yaml:"key,omitempty"`
	KeyBase64      *string `json:"key_base64,omitempty" yaml:"key_base64,omitempty"`
	RangeEnd       *string `json:"range_end,omitempty" yaml:"range_end,omitempty"`
	RangeEndBase64 *string `json:"range_end_base64,omitempty" yaml:"range_end_base64,omitempty"`
	FromKey        bool    `json:"from_key,omitempty" yaml:"from_key,omitempty"`
}

type quotaEntry struct {
	prefixEntry `yaml:",inline"`
	MaxKeys     int64  `json:"max_keys,omitempty" yaml:"max_keys,omitempty"`
	MaxBytes    string `json:"max_bytes,omitempty" yaml:"max_bytes,omitempty"`
}

// file returns the policy in a sorted form, so that equal policies give equal files.
func (p policy) file() policyFile {
	f := policyFile{Users: map[string]userEntry{}, Roles: map[string]roleEntry{}}
	for name, roles := range p.users {
		sorted := append([]string{}, roles...)
		slices.Sort(sorted)
		f.Users[name] = userEntry{sorted}
	}
	for name, role := range p.roles {
		entries := []permissionEntry{}
		for _, keys := range rangesOf(role) {
			entries = append(entries, permission{keys, accessTo(role, keys)}.entry())
		}
		f.Roles[name] = roleEntry{entries}
	}
	if p.quotas != nil {
		f.Quotas = &[]quotaEntry{}
	}
	for _, prefix := range namesIn(p.quotas) {
		*f.Quotas = append(*f.Quotas, p.quotas[prefix].entry(prefix))
	}
	return f
}

// rangesOf returns the distinct ranges of the permissions, in order.
func rangesOf(permissions []permission) (ranges []keyRange) {
	for _, p := range permissions {
		ranges = append(ranges, p.keyRange)
	}
	slices.SortFunc(ranges, func(a, b keyRange) int {
		return cmp.Or(strings.Compare(a.key, b.key), strings.Compare(a.end, b.end))
	})
	return slices.Compact(ranges)
}

func (p permission) entry() permissionEntry {
	e := permissionEntry{Type: p.access.String()}
	switch {
	case kvtext.IsAllKeys([]byte(p.key), []byte(p.end)):
		e.Prefix = new("")
	case p.end == string(kvtext.PrefixEnd([]byte(p.key))):
		e.Prefix, e.PrefixBase64 = encodeField(p.key)
	default:
		e.Key, e.KeyBase64 = encodeField(p.key)
		e.FromKey = p.end == "\x00"
		if p.end != "" && !e.FromKey {
			e.RangeEnd, e.RangeEndBase64 = encodeField(p.end)
		}
	}
	return e
}

func (l limits) entry(prefix string) quotaEntry {
	e := quotaEntry{MaxKeys: l.keys}
	e.Prefix, e.PrefixBase64 = encodeField(prefix)
	if l.bytes > 0 {
		e.MaxBytes = formatLimitBytes(l.bytes)
	}
	return e
}

// formatLimitBytes uses a unit only if the size is not rounded by it.
func formatLimitBytes(n int64) string {
	text := budget.FormatSize(n)
	parsed, err := budget.ParseSize(text)
	if err != nil || parsed != n {
		return strconv.FormatInt(n, 10) + "B"
	}
	return text
}

// encodeField returns b as text if it is printable, and otherwise in base64.
func encodeField(b string) (text, encoded *string) {
	isUnprintable := func(r rune) bool { return !strconv.IsPrint(r) }
	if utf8.ValidString(b) && !strings.ContainsFunc(b, isUnprintable) {
		return &b, nil
	}
	return nil, new(base64.StdEncoding.EncodeToString([]byte(b)))
}

// decodeField reverses encodeField. It returns nil if neither field is set.
func decodeField(name string, text, encoded *string) (*string, error) {
	switch {
	case encoded == nil:
		return text, nil
	case text != nil:
		return nil, fmt.Errorf("%s and %[1]s_base64 are both set; remove one of them", name)
	}
	b, err := base64.StdEncoding.DecodeString(*encoded)
	if err != nil {
		return nil, fmt.Errorf("%s_base64: %w", name, err)
	}
	return new(string(b)), nil
}

// The YAML library's errors name Go types.
var (
	unknownField = textutil.Regexp(`field (.*) not found in type \S+`)
	wrongType    = textutil.Regexp(`(?s)cannot unmarshal .*`)
)

func policyExample() string {
	return progname.Adapt(`; for the format, see "kvorum auth import --help"`)
}

// parsePolicy reads YAML or JSON, in UTF-8 or in UTF-16 with a byte order mark.
func parsePolicy(data []byte) (policy, error) {
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	decoder.KnownFields(true)
	var f policyFile
	err := decoder.Decode(&f)
	typeErr, ok := errors.AsType[*yaml.TypeError](err)
	switch {
	case ok:
		text := unknownField().ReplaceAllString(typeErr.Errors[0], `unknown field "$1"`)
		return policy{}, errors.New(
			wrongType().ReplaceAllString(text, "the value has the wrong type") + policyExample())
	case err != nil && err != io.EOF:
		return policy{}, err
	case f.Users == nil && f.Roles == nil && f.Quotas == nil:
		return policy{}, errors.New("the file has no users, roles or quotas" + policyExample())
	}
	for {
		var next any // nil for the empty document after a final "---"
		err := decoder.Decode(&next)
		if err == io.EOF {
			break
		}
		if err != nil || next != nil {
			return policy{}, errors.New("text follows the YAML document; import one at a time")
		}
	}
	var document yaml.Node
	if err := yaml.Unmarshal(data, &document); err != nil {
		return policy{}, err
	}
	if err := checkScalars(&document); err != nil {
		return policy{}, err
	}
	p, err := f.policy()
	p.endsInValue = endsInValue(data)
	return p, err
}

var decimal = textutil.Regexp(`^-?(0|[1-9]\d*)$`)

// checkScalars rejects what the YAML library decodes differently from how it is written. It omits
// a name or a list item that is null, and reads the number 10.000 as 10, and 010 as 8.
func checkScalars(node *yaml.Node) error {
	for i, child := range node.Content {
		isValue := node.Kind == yaml.MappingNode && i%2 == 1
		target := cmp.Or(child.Alias, child)
		isNumber := target.Tag == "!!int" || target.Tag == "!!float"
		switch {
		case target.Tag == "!!null" && !isValue:
			return fmt.Errorf("line %d: a name or a list item is empty or null; remove it, or "+
				"quote it", child.Line)
		case isValue && strings.HasPrefix(node.Content[i-1].Value, "max_") &&
			target.Kind == yaml.ScalarNode && target.Value == "":
			return fmt.Errorf("line %d: %s is empty; set it, or remove it for no limit", child.Line,
				node.Content[i-1].Value)
		case isValue && node.Content[i-1].Value == "max_keys" && isNumber &&
			!decimal().MatchString(target.Value):
			return fmt.Errorf("line %d: invalid max_keys %s: expected only digits, as in 10000",
				child.Line, target.Value)
		}
		if err := checkScalars(child); err != nil {
			return err
		}
	}
	return nil
}

// policy checks the file, so that no request of an import is rejected as invalid.
func (f policyFile) policy() (p policy, err error) {
	if f.Users != nil {
		p.users = map[string][]string{}
	}
	for name, user := range f.Users {
		if name == "" {
			return p, errors.New("a user has an empty name")
		}
		p.users[name] = slices.Compact(slices.Sorted(slices.Values(user.Roles)))
	}
	if f.Roles != nil {
		p.roles = map[string][]permission{}
	}
	for _, name := range namesIn(f.Roles) {
		p.roles[name], err = f.Roles[name].permissions(name)
		if err != nil {
			return p, fmt.Errorf("role %q: %w", name, err)
		}
	}
	if f.Quotas == nil {
		return p, nil
	}
	p.quotas = map[string]limits{}
	for i, e := range *f.Quotas {
		if err := e.addTo(p.quotas); err != nil {
			return p, fmt.Errorf("quota %d: %w", i+1, err)
		}
	}
	return p, nil
}

func (r roleEntry) permissions(name string) (role []permission, err error) {
	switch name {
	case "":
		return nil, errors.New("the name is empty")
	case auth.Root:
		return nil, errors.New("this role is built in and permits everything; remove it from " +
			"the section roles")
	}
	for i, e := range r.Permissions {
		keys, err := e.keyRange()
		permissionType, isValid := authpb.Permission_Type_value[strings.ToUpper(e.Type)]
		switch {
		case err != nil:
		case !isValid:
			err = fmt.Errorf("invalid type %q: expected read, write or readwrite", e.Type)
		case accessTo(role, keys) != 0:
			err = errors.New("the role already has a permission for these keys; keep one, with " +
				"the type readwrite for both")
		}
		if err != nil {
			return nil, fmt.Errorf("permission %d: %w", i+1, err)
		}
		role = append(role, permission{keys, accessOf(authpb.Permission_Type(permissionType))})
	}
	return role, nil
}

func (e permissionEntry) keyRange() (keyRange, error) {
	prefix, prefixErr := decodeField("prefix", e.Prefix, e.PrefixBase64)
	key, keyErr := decodeField("key", e.Key, e.KeyBase64)
	end, endErr := decodeField("range_end", e.RangeEnd, e.RangeEndBase64)
	if err := cmp.Or(prefixErr, keyErr, endErr); err != nil {
		return keyRange{}, err
	}
	isOnlyPrefix := prefix != nil && key == nil && end == nil && !e.FromKey
	switch {
	case isOnlyPrefix && *prefix == "":
		return keyRange{"\x00", "\x00"}, nil
	case isOnlyPrefix:
		return keyRange{*prefix, string(kvtext.PrefixEnd([]byte(*prefix)))}, nil
	case prefix != nil, key == nil, *key == "", end != nil && e.FromKey:
		return keyRange{}, errors.New("expected either a prefix, or a key with at most one of " +
			"range_end and from_key")
	case e.FromKey:
		return keyRange{*key, "\x00"}, nil
	case end == nil:
		return keyRange{key: *key}, nil
	case *end <= *key:
		return keyRange{}, fmt.Errorf("range_end %q must sort after the key %q", *end, *key)
	}
	return keyRange{*key, *end}, nil
}

func (e quotaEntry) addTo(quotas map[string]limits) error {
	prefix, err := decodeField("prefix", e.Prefix, e.PrefixBase64)
	if err != nil {
		return err
	}
	if prefix == nil {
		return errors.New("a prefix is required")
	}
	maxBytes, err := budget.ParseSize(cmp.Or(e.MaxBytes, "0"))
	if err != nil {
		return fmt.Errorf("max_bytes %q: %w", e.MaxBytes, err)
	}
	switch _, exists := quotas[*prefix]; {
	case exists:
		return fmt.Errorf("the prefix %q already has a quota; remove one of them", *prefix)
	case e.MaxKeys == 0 && maxBytes == 0:
		return errors.New("a positive max_keys or max_bytes is required")
	}
	quotas[*prefix] = limits{e.MaxKeys, maxBytes}
	return keyspace.CheckQuota(*prefix, e.MaxKeys, maxBytes)
}
