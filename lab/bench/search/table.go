package search

import (
	"cmp"
	_ "embed" // for operations.txt
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/kvorum/kvorum/internal/api/etcd/v3electionpb"
	"github.com/kvorum/kvorum/internal/api/etcd/v3lockpb"
)

// Shape is the population of a member.
type Shape struct {
	// Revisions counts the overwrites of the Keys.
	Keys, Revisions, Watchers, Leases, Users, Connections int
	// OtherWrites are single puts to further keys, and BatchedWrites such puts in transactions.
	OtherWrites, BatchedWrites int
	// Auth enables authentication.
	Auth bool

	seed       uint64
	valueBytes int
}

// Pairs returns all pairs of dimensions, such as "keys+users".
func Pairs() (pairs []string) {
	names := []string{"keys", "revisions", "watchers", "leases", "users", "connections"}
	for i, a := range names {
		for _, b := range names[i+1:] {
			pairs = append(pairs, a+"+"+b)
		}
	}
	return pairs
}

// Small and Large are the factors by which a pair's dimensions exceed their base sizes.
const Small, Large = 10, 100

// NewShape returns the shape of a pair. The seed, which must not be negative, selects the size of
// the values, the keys of the requests, and the options of the random rows.
func NewShape(pair string, factor, seed int) Shape {
	size := func(dimension string, base int) int {
		if strings.Contains(pair, dimension) {
			return base * factor
		}
		return base
	}
	return Shape{
		Keys: size("keys", 200), Revisions: size("revisions", 200), Watchers: size("watchers", 100),
		Leases: size("leases", 50), Users: size("users", 5), Connections: size("connections", 10),
		Auth: strings.Contains(pair, "users"), valueBytes: []int{1000, 100, 4000}[seed%3],
		seed: uint64(seed)<<32 | uint64(crc32.ChecksumIEEE([]byte(pair))),
	}
}

// Imported returns the revision at which every key has been written once.
func (s Shape) Imported() int { return 1 + s.Keys/100 }

// FirstOverwrite returns the revision from which watchers resume.
func (s Shape) FirstOverwrite() int { return s.Imported() + 1 }

// operation is a sequence of steps. Its section of the table determines how often it runs.
type operation struct {
	section string
	steps   []step
}

// step is a line of operations.txt, which explains the fields.
type step struct {
	row, request, field string
	method              protoreflect.MethodDescriptor // nil for a restart
	requests, count     int
	concurrent          bool
	// encoded holds the requests of this round, if they are the same for both members.
	encoded [][]byte
}

func (s step) String() string {
	if s.row == untimed {
		return string(s.method.Name())
	}
	return "row " + s.row
}

const populateSection, repeatSection, untimed = "[populate]", "[repeat]", "-"

var (
	//go:embed operations.txt
	table      string
	stepSyntax = regexp.MustCompile(`^(& )?(\S+) (\w+)(?:([*+])(\d+))?(.*?)(?:=> (\w+) (\d+))?$`)
	methods    = methodsOf(pb.File_rpc_proto, v3lockpb.File_v3lock_proto,
		v3electionpb.File_v3election_proto)
)

// mustOperations returns the table for a shape. It panics if the embedded table is malformed.
func (s Shape) mustOperations() (all []operation) {
	random := rand.New(rand.NewPCG(s.seed, 0))
	var text strings.Builder
	if err := template.Must(template.New("").Delims("<", ">").Funcs(template.FuncMap{
		"div":  func(a, b int) int { return a / b },
		"mul":  func(a, b int) int { return a * b },
		"pick": func(options ...string) string { return options[random.IntN(len(options))] },
	}).Parse(table)).Execute(&text, s); err != nil {
		panic(err)
	}
	var section string
	for line := range strings.SplitSeq(strings.ReplaceAll(text.String(), "\n ", " "), "\n") {
		switch m := stepSyntax.FindStringSubmatch(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			section = line
		case m == nil || methods[m[3]] == nil && m[3] != "Restart":
			panic("invalid step in operations.txt: " + line)
		default:
			if m[1] == "" {
				all = append(all, operation{section: section})
			}
			next := step{row: m[2], method: methods[m[3]], request: m[6], field: m[7]}
			next.concurrent = m[4] == "*"
			next.requests, _ = strconv.Atoi(cmp.Or(m[5], "1")) // The syntax allows only digits.
			next.count, _ = strconv.Atoi(cmp.Or(m[8], "0"))
			all[len(all)-1].steps = append(all[len(all)-1].steps, next)
		}
	}
	return all
}

// ParseRow returns name if it is the name of a row.
func ParseRow(name string) (string, error) {
	has := func(o operation) bool { return o.hasAny([]string{name}) }
	if IsMemory(name) || slices.ContainsFunc(NewShape("users", 1, 0).mustOperations(), has) {
		return name, nil
	}
	return "", fmt.Errorf("unknown row %q: see lab/bench/search/operations.txt", name)
}

func (o operation) hasAny(rows []string) bool {
	return slices.ContainsFunc(o.steps, func(s step) bool {
		return s.row != untimed && slices.Contains(rows, s.row)
	})
}

func methodsOf(files ...protoreflect.FileDescriptor) map[string]protoreflect.MethodDescriptor {
	byName := map[string]protoreflect.MethodDescriptor{}
	for _, file := range files {
		for i := range file.Services().Len() {
			list := file.Services().Get(i).Methods()
			for j := range list.Len() {
				byName[string(list.Get(j).Name())] = list.Get(j)
			}
		}
	}
	return byName
}
