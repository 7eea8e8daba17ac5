package app

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/replica/witness"
)

// Run runs the program until SIGTERM.
func Run(args []string, log io.Writer) error {
	flags := flag.NewFlagSet("hostapp", flag.ExitOnError)
	state := table{}
	cfg := host.Config{State: host.InMemory(state), TickInterval: 50 * time.Millisecond}
	cfg.ElectionTicks, cfg.HeartbeatTicks, cfg.Limits.SegmentBytes = 10, 1, 1<<20
	cfg.ServeBackups = true
	cfg.AddFlags(flags)
	cfg.AddWitnessFlag(flags, witness.Provider{})
	address := flags.String("http", "", "host:port of the HTTP API (required)")
	flags.Func("preload", "key that is part of the initial data", func(key string) error {
		state[key] = nil
		return nil
	})
	onDisk := flags.Bool("on-disk", false, "keep the state on disk; it ignores --preload")
	_ = flags.Parse(args) // it exits after an error
	keys := state.keys
	if *onDisk {
		disk := host.OnDisk(applyOnDisk)
		cfg.State, keys = disk, keysOnDisk(disk)
	}
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	return run(cfg, keys, *address)
}

func run(cfg host.Config, keys keysFunc, address string) error {
	if address == "" {
		return errors.New("flag --http is required")
	}
	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	m, err := host.Open(cfg)
	if err != nil {
		return err
	}
	s := server{m, keys}
	mux := http.NewServeMux()
	mux.Handle("/v3/kv/put", handler(s.put))
	mux.Handle("/v3/kv/range", handler(s.list))
	mux.Handle("/v3/cluster/member/list", handler(s.members))
	mux.Handle("/console/v1/cluster", handler(s.witness))
	mux.Handle("/witness/replace", handler(s.replaceWitness))
	go func() { panic(http.Serve(listener, mux)) }()
	select {
	case <-ctx.Done():
	case <-m.Done():
	}
	return m.Close()
}

// request has the fields of all requests. A range request returns the keys in [Key, RangeEnd).
type request struct {
	Key          []byte `json:"key"`
	Value        []byte `json:"value"`
	RangeEnd     []byte `json:"range_end"`
	Serializable bool   `json:"serializable"`
}

type object = map[string]any

type handler func(context.Context, request) (object, error)

func (h handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var req request
	if err := json.NewDecoder(r.Body).Decode(&req); err != nil && !errors.Is(err, io.EOF) {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	resp, err := h(r.Context(), req)
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(resp) // the client may have timed out
}

type server struct {
	member *host.Member
	keys   keysFunc
}

func (s server) put(ctx context.Context, req request) (object, error) {
	_, err := s.member.Propose(ctx, bytes.Join([][]byte{req.Key, req.Value}, []byte{0}))
	return object{}, err
}

func (s server) list(ctx context.Context, req request) (_ object, err error) {
	var kvs []object
	var readErr error
	read := func() { kvs, readErr = s.keys(req.Key, req.RangeEnd) }
	if req.Serializable {
		s.member.ReadStale(read)
	} else {
		err = s.member.Read(ctx, read)
	}
	return object{"kvs": kvs}, errors.Join(err, readErr)
}

func (s server) members(context.Context, request) (object, error) {
	var members []object
	for _, p := range s.member.Members() {
		members = append(members, object{
			"ID":       strconv.FormatUint(uint64(p.ID), 10),
			"peerURLs": []string{"http://" + p.Address}, "isLearner": p.Learner,
		})
	}
	return object{"members": members}, nil
}

func (s server) witness(context.Context, request) (object, error) {
	status, _ := s.member.Witness()
	return object{"witness": object{"state": status.State, "engaged": status.Engaged}}, nil
}

func (s server) replaceWitness(ctx context.Context, req request) (object, error) {
	return object{}, s.member.ReplaceWitness(ctx, string(req.Value))
}

// keysFunc returns the keys in [from, to). It must be called during a read of the member.
type keysFunc func(from, to []byte) ([]object, error)

// applyOnDisk is like table.Apply.
func applyOnDisk(b *host.Batch, command []byte) ([]byte, error) {
	key, value, _ := bytes.Cut(command, []byte{0})
	b.Set(key, value)
	return nil, nil
}

func keysOnDisk(disk *host.Disk) keysFunc {
	return func(from, to []byte) (kvs []object, err error) {
		err = disk.View(func(r *host.Reader) error {
			for key := range r.Scan(from, to) {
				kvs = append(kvs, object{"key": key})
			}
			return nil
		})
		return kvs, err
	}
}

// table is the state machine. A command is a key, a zero byte and a value.
type table map[string][]byte

func (t table) Apply(command []byte) ([]byte, error) {
	key, value, _ := bytes.Cut(command, []byte{0})
	t[string(key)] = bytes.Clone(value)
	return nil, nil
}

func (t table) keys(from, to []byte) (kvs []object, _ error) {
	for key := range t {
		if key >= string(from) && key < string(to) {
			kvs = append(kvs, object{"key": []byte(key)})
		}
	}
	return kvs, nil
}

func (t table) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(t) }

func (t table) Restore(r io.Reader) error {
	clear(t)
	return json.NewDecoder(r).Decode(&t)
}
