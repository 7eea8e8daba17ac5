package kvtext

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/flagcheck"
)

// The sections of a transaction, in order.
const (
	partIf = iota
	partThen
	partElse
	partCount
)

var partNames = map[string]int{"if": partIf, "then": partThen, "else": partElse}

// MaxTxnItems limits the comparisons and operations of a transaction, which take many times the
// memory of their text. A member accepts 128 in each section by default.
const MaxTxnItems = 1 << 20

// ErrTxnTooLong is returned for a transaction that exceeds MaxTxnItems.
var ErrTxnTooLong = fmt.Errorf("more than %d comparisons and operations: split the transaction",
	MaxTxnItems)

// ParseTxn parses the transaction syntax that kvorum txn --help describes. Syntax errors include
// the line number.
func ParseTxn(text string) (*pb.TxnRequest, error) {
	req, number := &pb.TxnRequest{}, 0
	p := txnParser{req: req}
	for line := range strings.SplitSeq(text, "\n") {
		number++
		if err := p.addLine(line); err != nil {
			return nil, fmt.Errorf("line %d: %w", number, err)
		}
	}
	if len(req.Success)+len(req.Failure) == 0 {
		return nil,
			fmt.Errorf("the transaction has no operations: add at least one line such as %q "+
				"under \"then\"",
				"put key value")
	}
	return req, nil
}

// DeleteAllWarning describes a transaction for which DeletesAllKeys is true.
const DeleteAllWarning = "The transaction deletes all keys."

// DeletesAllKeys reports whether a branch of a transaction or of a nested one deletes every key.
func DeletesAllKeys(req *pb.TxnRequest) bool {
	return slices.ContainsFunc(Deletes(req), func(del *pb.DeleteRangeRequest) bool {
		return IsAllKeys(del.Key, del.RangeEnd)
	})
}

// Deletes returns the deletes in all branches of a transaction, which may be nil.
func Deletes(req *pb.TxnRequest) (all []*pb.DeleteRangeRequest) {
	for _, op := range slices.Concat(req.GetSuccess(), req.GetFailure()) {
		if del := op.GetRequestDeleteRange(); del != nil {
			all = append(all, del)
		}
		all = append(all, Deletes(op.GetRequestTxn())...)
	}
	return all
}

// txnParser assigns each line to one of the three sections. If the first line is "if", "then" or
// "else", these keywords separate the sections; otherwise empty lines do.
type txnParser struct {
	req             *pb.TxnRequest
	part            int
	byName, started bool
}

func (p *txnParser) addLine(line string) error {
	words, comment, err := splitLine(line)
	if err != nil {
		return err
	}
	if len(words) == 0 {
		if strings.TrimSpace(line) == "" && !p.byName && p.part < partCount {
			p.part++
		}
		return nil
	}
	switch named, isName := partNames[words[0]]; {
	case !isName:
		p.started = true
		err := p.addItem(words)
		if err != nil && comment != "" {
			return fmt.Errorf("%w; %.80q is a comment unless you quote it", err, comment)
		}
		return err
	case len(words) > 1:
		return fmt.Errorf("%q: this keyword must be on a line by itself", words[0])
	case p.started && !p.byName:
		return fmt.Errorf(`%q: start the transaction with the line "if", or replace this keyword `+
			"with an empty line", words[0])
	case named == partIf && p.part != partIf && len(p.req.Compare) > 0:
		return errors.New(`a second "if" follows the operations: run one transaction at a time`)
	default:
		p.byName, p.started, p.part = true, true, named
		return nil
	}
}

// addItem adds a comparison or an operation to the current section.
func (p *txnParser) addItem(words []string) error {
	if len(p.req.Compare)+len(p.req.Success)+len(p.req.Failure) == MaxTxnItems {
		return ErrTxnTooLong
	}
	if p.part == partCount { // etcdctl stops reading here
		return errors.New("the transaction has ended at the third empty line: remove the empty " +
			"lines within a block, or run one transaction at a time")
	}
	if p.part == partIf {
		compare, err := parseCompare(words)
		p.req.Compare = append(p.req.Compare, compare)
		return err
	}
	op, err := parseOp(words)
	if p.part == partThen {
		p.req.Success = append(p.req.Success, op)
	} else {
		p.req.Failure = append(p.req.Failure, op)
	}
	return err
}

var compareResults = map[string]pb.Compare_CompareResult{
	"=": pb.Compare_EQUAL, "!=": pb.Compare_NOT_EQUAL, "<": pb.Compare_LESS,
	">": pb.Compare_GREATER,
}

func isOperator(word string) bool {
	_, ok := compareResults[word]
	return ok
}

// parseCompare parses "target key operator operand", with optional range flags.
func parseCompare(words []string) (*pb.Compare, error) {
	var keys Range
	var fixed []string // not parsed as flags, because a key or an operand may start with a dash
	if len(words) >= 4 && isOperator(words[2]) && words[3] != "--" {
		fixed, words = words[:4], words[4:]
	}
	words, err := parseLineFlags(words, keys.addRange)
	if err != nil {
		return nil, err
	}
	words = slices.Concat(fixed, words)
	if len(words) != 4 {
		return nil,
			fmt.Errorf("a comparison requires a target, a key, an operator and an operand, such "+
				"as: mod key = 7; got %.80q", words)
	}
	target, key, operator, operand := words[0], words[1], words[2], words[3]
	result, ok := compareResults[operator]
	if !ok {
		return nil, fmt.Errorf("invalid operator %.80q: expected =, !=, < or >", operator)
	}
	start, end, err := keys.Bounds(key)
	if err != nil {
		return nil, err
	}
	compare := &pb.Compare{Result: result, Key: start, RangeEnd: end}
	return compare, setOperand(compare, target, operand)
}

func setOperand(compare *pb.Compare, target, operand string) error {
	if target == "value" || target == "val" {
		compare.Target, compare.TargetUnion = pb.Compare_VALUE, &pb.Compare_Value{
			Value: []byte(operand),
		}
		return nil
	}
	n, err := strconv.ParseInt(operand, 10, 64)
	if hasNoLease := err == nil && n == 0; target == "lease" && !hasNoLease {
		n, err = ParseLease(operand)
	}
	switch target {
	case "version", "ver":
		compare.Target, compare.TargetUnion = pb.Compare_VERSION, &pb.Compare_Version{Version: n}
	case "create", "c":
		compare.Target, compare.TargetUnion = pb.Compare_CREATE,
			&pb.Compare_CreateRevision{CreateRevision: n}
	case "mod", "m":
		compare.Target, compare.TargetUnion = pb.Compare_MOD,
			&pb.Compare_ModRevision{ModRevision: n}
	case "lease":
		compare.Target, compare.TargetUnion = pb.Compare_LEASE, &pb.Compare_Lease{Lease: n}
	default:
		return fmt.Errorf("invalid comparison target %.80q: expected value, version, create, "+
			"mod or lease", target)
	}
	if err != nil {
		return fmt.Errorf("%s must be compared with a number, got %.80q", target, operand)
	}
	return nil
}

// parseOp parses a put, get or del operation with its flags.
func parseOp(words []string) (*pb.RequestOp, error) {
	switch words[0] {
	case "put":
		return parsePut(words[1:])
	case "get":
		return parseGet(words[1:])
	case "del":
		return parseDel(words[1:])
	}
	return nil, fmt.Errorf("unknown operation %.80q: expected put, get or del", words[0])
}

func parsePut(words []string) (*pb.RequestOp, error) {
	req := &pb.PutRequest{}
	lease := "0" // none, as in etcdctl
	words, err := parseLineFlags(words, func(flags *pflag.FlagSet) {
		flags.BoolVar(&req.PrevKv, "prev-kv", false, "")
		flags.StringVar(&lease, "lease", lease, "")
	})
	if err != nil {
		return nil, err
	}
	if len(words) != 2 || words[0] == "" {
		return nil, fmt.Errorf("put requires a key and a value, got %.80q", words)
	}
	req.Key, req.Value = []byte(words[0]), []byte(words[1])
	if lease != "0" {
		req.Lease, err = ParseLease(lease)
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: req}}, err
}

func parseGet(words []string) (*pb.RequestOp, error) {
	req := &pb.RangeRequest{}
	var keys Range
	words, err := parseLineFlags(words, func(flags *pflag.FlagSet) {
		keys.addRange(flags)
		flags.Int64Var(&req.Limit, "limit", 0, "")
		flags.Int64Var(&req.Revision, "rev", 0, "")
		flags.BoolVar(&req.KeysOnly, "keys-only", false, "")
		flags.BoolVar(&req.CountOnly, "count-only", false, "")
	})
	if err != nil {
		return nil, err
	}
	if len(words) != 1 {
		return nil, fmt.Errorf("get requires one key, got %.80q", words)
	}
	req.Key, req.RangeEnd, err = keys.Bounds(words[0])
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: req}}, err
}

func parseDel(words []string) (*pb.RequestOp, error) {
	req := &pb.DeleteRangeRequest{}
	var keys Range
	words, err := parseLineFlags(words, func(flags *pflag.FlagSet) {
		keys.addRange(flags)
		flags.BoolVar(&req.PrevKv, "prev-kv", false, "")
	})
	if err != nil {
		return nil, err
	}
	if len(words) != 1 {
		return nil, fmt.Errorf("del requires one key, got %.80q", words)
	}
	req.Key, req.RangeEnd, err = keys.Bounds(words[0])
	return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: req}}, err
}

// parseLineFlags parses the flags in a line and returns the remaining words. Words after "--" are
// never flags.
func parseLineFlags(words []string, add func(*pflag.FlagSet)) ([]string, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.Usage = func() {}
	add(flags)
	if err := flags.Parse(words); err != nil {
		return nil, fmt.Errorf("%.200v", err) // the message quotes a word of any length
	}
	if flags.NFlag() == 0 { // saves the second pass in a long transaction
		return flags.Args(), nil
	}
	return flags.Args(), flagcheck.Each(flags, words, flagcheck.NotEmpty)
}
