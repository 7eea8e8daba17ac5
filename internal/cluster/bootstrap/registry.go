package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/internal/util/wait"
)

const (
	// registryPrefix is the key prefix of etcd's discovery service.
	registryPrefix = "/_etcd/registry/"
	// registryPollInterval is the interval at which the registry is polled.
	registryPollInterval = 500 * time.Millisecond
)

// Keys is the key-value API of the discovery cluster.
type Keys interface {
	Range(context.Context, *pb.RangeRequest) (*pb.RangeResponse, error)
	Put(context.Context, *pb.PutRequest) (*pb.PutResponse, error)
}

// Registry implements etcd's v3 discovery protocol, in which the members of a new cluster register
// in another cluster:
//
//	/_etcd/registry/TOKEN/_config/size  the cluster size, written by the operator
//	/_etcd/registry/TOKEN/members/ID    NAME=URL,NAME=URL of the member; ID is hexadecimal
//
// The first members to register form the cluster. Later ones are rejected.
type Registry struct {
	Keys Keys
	// Token is the discovery token, which identifies the new cluster.
	Token string
	// Name, PeerURLs and ID describe this member.
	Name     string
	PeerURLs []string
	ID       uint64
	// Parse parses a registration into peer URLs by name.
	Parse func(string) (map[string][]string, error)
	// RequestTimeout limits one poll of the registry.
	RequestTimeout time.Duration
	Logger         *slog.Logger
}

// Find registers this member and waits until the cluster is complete or ctx is done. It returns an
// error that wraps ErrConflict if retrying cannot help.
func (r Registry) Find(ctx context.Context) (Members, error) {
	ticker := time.Tick(registryPollInterval)
	logged := ""
	for {
		members, waits, err := r.poll(ctx)
		switch {
		case errors.Is(err, ErrConflict):
			return nil, err
		case err != nil:
			waits = err.Error()
		case members != nil:
			return members, nil
		}
		if waits != logged {
			logged = waits
			r.Logger.Info("waiting for members to register with the discovery service",
				"discovery-token", r.Token, "waits-for", waits)
		}
		if !wait.On(ctx, ticker) {
			return nil, context.Cause(ctx)
		}
	}
}

// poll reads the registry once and registers this member if necessary. It returns the members if
// the cluster is complete, and otherwise the reason to keep waiting.
func (r Registry) poll(ctx context.Context) (members Members, waits string, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.RequestTimeout)
	defer cancel()
	size, err := r.size(ctx)
	if err != nil {
		return nil, "", err
	}
	entries, own, err := r.entries(ctx, size)
	if err == nil && own == "" && len(entries) < size {
		if err = r.register(ctx); err == nil {
			entries, own, err = r.entries(ctx, size)
		}
	}
	switch {
	case err != nil:
		return nil, "", err
	case own == "" && len(entries) >= size:
		return nil, "",
			fmt.Errorf("%w: discovery: cluster is full: %d members have already registered with "+
				"token %s: start this member with --join and the address of one of them, or use "+
				"a new token for a new cluster",
				ErrConflict, size, r.Token)
	case len(entries) < size:
		return nil, fmt.Sprintf("%d of %d members", size-len(entries), size), nil
	}
	members, err = r.members(entries)
	return members, "", err
}

func (r Registry) size(ctx context.Context) (int, error) {
	key := registryPrefix + r.Token + "/_config/size"
	resp, err := r.Keys.Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if err != nil {
		return 0, err
	}
	if len(resp.Kvs) == 0 {
		return 0,
			fmt.Errorf("%w: discovery: size key not found: set %s to the number of members first",
				ErrConflict, key)
	}
	n, err := strconv.Atoi(strings.TrimSpace(string(resp.Kvs[0].Value)))
	if err != nil || n < 1 || n > MaxExpect {
		return 0,
			fmt.Errorf("%w: discovery: size key is bad: %s is %q: set it to a number from 1 to %d",
				ErrConflict, key, resp.Kvs[0].Value, MaxExpect)
	}
	return n, nil
}

// entries returns the first size registrations, and this member's own if it is among them.
func (r Registry) entries(ctx context.Context, size int) (entries []string, own string, err error) {
	prefix := r.memberKey("")
	end := prefix[:len(prefix)-1] + "0" // the byte after '/'
	resp, err := r.Keys.Range(ctx, &pb.RangeRequest{
		Key: []byte(prefix), RangeEnd: []byte(end), Limit: int64(size),
		SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_ASCEND,
	})
	if err != nil {
		return nil, "", err
	}
	for _, kv := range resp.Kvs {
		entry := strings.TrimSpace(string(kv.Value))
		entries = append(entries, entry)
		if string(kv.Key) == r.memberKey(strconv.FormatUint(r.ID, 16)) {
			own = entry
		}
	}
	return entries, own, nil
}

func (r Registry) memberKey(id string) string { return registryPrefix + r.Token + "/members/" + id }

func (r Registry) register(ctx context.Context) error {
	_, err := r.Keys.Put(ctx, &pb.PutRequest{
		Key:   []byte(r.memberKey(strconv.FormatUint(r.ID, 16))),
		Value: []byte(Members{r.Name: r.PeerURLs}.String()),
	})
	return err
}

func (r Registry) members(entries []string) (Members, error) {
	members := Members{}
	for _, entry := range entries {
		one, err := r.Parse(entry)
		if err != nil {
			return nil, fmt.Errorf("%w: discovery: invalid member registration %q: %w", ErrConflict,
				entry,
				err)
		}
		for name, urls := range one {
			if members[name] != nil {
				return nil,
					fmt.Errorf("%w: discovery: two members are named %s: use a new token and a "+
						"unique --name for each member",
						ErrConflict, name)
			}
			members[name] = urls
		}
	}
	return members, nil
}
