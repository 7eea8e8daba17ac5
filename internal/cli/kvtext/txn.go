package kvtext

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The sections of a transaction, in order.
const (
	partIf = iota
	partThen
	partElse
	partCount
)

var partNames = map[string]int{"if": partIf, "then": partThen, "else": partElse}

const (
	// MaxTxnItems limits the comparisons and operations of a transaction, which take many times the
	// memory of their text. A member accepts 128 in each section by default.
	MaxTxnItems = 1 << 20
	// maxLineWords is several times the length of an operation with all its flags.
	maxLineWords = 100
)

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

// txnParser assigns each line to one of the three sections. If the first line is "if", "then" or
// "else", these keywords separate the sections; otherwise empty lines do.
type txnParser struct {
	req             *pb.TxnRequest
	part            int
	byName, started bool
}

func (p *txnParser) addLine(line string) error {
	words, err := SplitWords(line)
	if err != nil {
		return err
	}
	if len(words) == 0 {
		if strings.TrimSpace(line) == "" && !p.byName && p.part < partElse {
			p.part++
		}
		return nil
	}
	switch named, isName := partNames[words[0]]; {
	case !isName:
		p.started = true
		return p.addItem(words)
	case len(words) > 1:
		return fmt.Errorf("%q: this keyword must be on a line by itself", words[0])
	case p.started && !p.byName:
		return fmt.Errorf(`%q: start the transaction with the line "if", or replace this keyword `+
			"with an empty line", words[0])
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

// SplitWords splits a line at whitespace and unquotes quoted words. A # at the start of a word
// begins a comment. The first two words may be written as target(key), as in etcdctl.
func SplitWords(line string) ([]string, error) {
	var words []string
	call := false // the first word was followed by an opening parenthesis
	for rest := line; ; {
		rest = strings.TrimLeft(rest, " \t\r")
		if rest == "" || rest[0] == '#' {
			return words, nil
		}
		if len(words) == maxLineWords {
			return nil, fmt.Errorf("more than %d words: quote a value that contains spaces",
				maxLineWords)
		}
		ends := " \t\r"
		switch {
		case len(words) == 0:
			ends += "("
		case len(words) == 1 && call:
			ends += ")"
		}
		word, remainder, err := firstWord(rest, ends)
		if err != nil {
			return nil, err
		}
		words, rest = append(words, word), remainder
		if len(words) == 1 && strings.HasPrefix(rest, "(") {
			call, rest = true, rest[1:]
		} else if len(words) == 2 && call {
			rest = strings.TrimPrefix(rest, ")")
		}
	}
}

// firstWord splits the first word off text. The word is either quoted, or extends to the first of
// the characters in ends.
func firstWord(text, ends string) (word, remainder string, err error) {
	if text[0] != '"' {
		end := strings.IndexAny(text, ends)
		if end < 0 {
			end = len(text)
		}
		return text[:end], text[end:], nil
	}
	quoted, err := strconv.QuotedPrefix(text)
	if err != nil {
		quoted = text
	}
	word, err = unquote(quoted)
	return word, text[len(quoted):], err
}

var compareResults = map[string]pb.Compare_CompareResult{
	"=": pb.Compare_EQUAL, "!=": pb.Compare_NOT_EQUAL, "<": pb.Compare_LESS,
	">": pb.Compare_GREATER,
}

// parseCompare parses "target key operator operand", with optional range flags.
func parseCompare(words []string) (*pb.Compare, error) {
	var keys Range
	words, err := parseLineFlags(words, keys.addRange)
	if err != nil {
		return nil, err
	}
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
	if target == "lease" && err != nil {
		n, err = strconv.ParseInt(operand, 16, 64)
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
	words, err := parseLineFlags(words, func(flags *pflag.FlagSet) {
		flags.BoolVar(&req.PrevKv, "prev-kv", false, "")
	})
	if err != nil {
		return nil, err
	}
	if len(words) != 2 || words[0] == "" {
		return nil, fmt.Errorf("put requires a key and a value, got %.80q", words)
	}
	req.Key, req.Value = []byte(words[0]), []byte(words[1])
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: req}}, nil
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
	return flags.Args(), nil
}
