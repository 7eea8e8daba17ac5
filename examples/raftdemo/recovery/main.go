package main

import (
	"bufio"
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
)

const usage = `recovery retrieves commands from a logger and rebuilds the state from them.

  go run ./examples/raftdemo/recovery -recov :14000                # all commands
  go run ./examples/raftdemo/recovery -recov :14000 -p 10 -n 500   # indexes 10 to 500
  go run ./examples/raftdemo/recovery -recov :14000 -truncate 500 -id node0

Flags:
`

type options struct {
	recov    string
	sleep    time.Duration
	timeout  time.Duration // 0 means no limit
	p, n     uint64
	reduced  bool
	truncate uint64
	id       string
	out      string
}

func main() {
	var o options
	flag.StringVar(&o.recov, "recov", "", "the -hrecov address of a logger (required)")
	seconds := flag.Int("sleep", 0, "seconds to wait before the request (raft-demo waits 30)")
	flag.DurationVar(&o.timeout, "timeout", 30*time.Second,
		"fail if the logger sends nothing for this long; 0 means no limit")
	flag.Uint64Var(&o.p, "p", 0, "first index of an interval")
	flag.Uint64Var(&o.n, "n", 0, "last index of an interval; the logger waits until it has this index")
	flag.BoolVar(&o.reduced, "reduce", false, "retrieve only the last write of each key in the interval")
	flag.Uint64Var(&o.truncate, "truncate", 0,
		"report that replica -id no longer needs commands up to this index; the logger discards "+
			"them once a majority has reported")
	flag.StringVar(&o.id, "id", "", "replica on whose behalf -truncate is sent")
	flag.StringVar(&o.out, "out", "",
		"save the commands to this file in raft-demo's log format (a 4-byte length and a "+
			"pb.Command each)")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	o.sleep = time.Duration(*seconds) * time.Second
	if err := run(o, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "recovery:", err)
		os.Exit(1)
	}
}

func (o options) validate() error {
	switch {
	case o.recov == "":
		return errors.New(
			"-recov is missing: set it to the -hrecov address of a logger, such as :14000")
	case o.p > o.n:
		return fmt.Errorf("-p %d is after -n %d: -p is the first index and -n is the last", o.p,
			o.n)
	case o.reduced && o.n == 0:
		return errors.New("-reduce requires an interval: set -p and -n")
	case o.truncate > 0 && o.id == "":
		return errors.New("-truncate requires a replica: set -id")
	}
	return nil
}

func run(o options, out io.Writer) error {
	if err := o.validate(); err != nil {
		return err
	}
	time.Sleep(o.sleep)
	conn, err := net.DialTimeout("tcp", o.recov, o.timeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	interval := o.n > 0
	began := time.Now()
	switch {
	case o.truncate > 0:
		_, err = fmt.Fprintf(conn, "%s-truncate-%d\n", o.id, o.truncate)
	case o.reduced:
		_, err = fmt.Fprintf(conn, "%s-%d-%d-last\n", conn.LocalAddr(), o.p, o.n)
	case interval:
		_, err = fmt.Fprintf(conn, "%s-%d-%d\n", conn.LocalAddr(), o.p, o.n)
	default:
		_, err = fmt.Fprintf(conn, "%s-0\n", conn.LocalAddr())
	}
	if err != nil {
		return err
	}
	answer, err := io.ReadAll(idleLimit{conn, o.timeout})
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("no response from %s for %v: check that it is a logger's -hrecov "+
			"address and that the group has reached index -n, or raise -timeout", o.recov,
			o.timeout)
	}
	if err != nil {
		return err
	}
	transfer := time.Since(began)
	if text, refused := bytes.CutPrefix(answer, []byte("ERROR: ")); refused {
		return fmt.Errorf("the logger returned an error: %s", bytes.TrimSpace(text))
	}
	if o.truncate > 0 {
		_, err := out.Write(answer)
		return err
	}
	if interval {
		var p, n uint64
		if answer, p, n, err = cutInterval(answer); err != nil {
			return err
		}
		fmt.Fprintf(out, "Received interval: [%d, %d]\n", p, n)
	}
	if o.out != "" {
		if err := os.WriteFile(o.out, answer, 0o600); err != nil {
			return err
		}
	}
	began = time.Now()
	state := make(map[string]string)
	count, err := install(state, answer)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(out, "Transfer Time (ns): %d\nInstall Time (ns): %d\nState Size "+
		"(bytes): %d\nNum of Commands: %d\n", transfer, time.Since(began), len(answer), count)
	return err
}

// idleLimit is a connection whose reads fail after timeout without data, unless timeout is 0.
type idleLimit struct {
	net.Conn
	timeout time.Duration
}

func (c idleLimit) Read(b []byte) (int, error) {
	if c.timeout > 0 {
		_ = c.SetReadDeadline(time.Now().Add(c.timeout)) // Read reports a closed connection
	}
	return c.Conn.Read(b)
}

// trailer marks the end of a complete interval.
const trailer = "\nEOL\n"

// cutInterval strips the header and trailer from an interval response.
func cutInterval(answer []byte) (records []byte, p, n uint64, err error) {
	records, whole := bytes.CutSuffix(answer, []byte(trailer))
	count := 0
	r := strings.NewReader(string(records[:min(len(records), 100)]))
	if _, err := fmt.Fscanf(r, "%d\n%d\n%d\n", &p, &n, &count); err != nil || !whole {
		return nil, 0, 0, errors.New("the response was truncated: retry the request")
	}
	for range 3 {
		_, records, _ = bytes.Cut(records, []byte("\n"))
	}
	return records, p, n, nil
}

// install applies records to a state.
func install(state map[string]string, records []byte) (count int, err error) {
	for r := bufio.NewReader(bytes.NewReader(records)); ; count++ {
		c, err := command.ReadRecord(r)
		switch {
		case errors.Is(err, io.EOF):
			return count, nil
		case err != nil:
			return count, fmt.Errorf("command %d: %w", count+1, err)
		case c.Op == command.Set:
			state[c.Key] = c.Value
		case c.Op == command.Delete:
			delete(state, c.Key)
		}
	}
}
