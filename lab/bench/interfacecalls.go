package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/kvorum/kvorum/client"
	clientsession "github.com/kvorum/kvorum/client/session"
	"github.com/kvorum/kvorum/internal/util/wait"
	"github.com/kvorum/kvorum/lab/harness"
)

// interfaceCall is an action in Go. Its result is the action's output.
type interfaceCall func(*side, context.Context) (any, error)

// interfaceCalls holds the actions of Kvorum's client, those of etcd's, and the preparations.
var interfaceCalls = map[string]interfaceCall{
	"client connect": (*side).clientConnect,
	"client get":     clientRange("key", 0),
	"client page":    clientRange("group", 100),
	"client list":    clientRange("all", 0),
	"client put":     (*side).clientPut,
	"client lock":    (*side).clientLock,
	"client watch":   (*side).clientWatch,

	"clientv3 connect":             (*side).clientv3Connect,
	"clientv3 get":                 clientv3Range("key", 0),
	"clientv3 page":                clientv3Range("group", 100),
	"clientv3 list":                clientv3Range("all", 0),
	"clientv3 put":                 (*side).clientv3Put,
	"clientv3 lock":                (*side).clientv3Lock,
	"clientv3 watch":               (*side).clientv3Watch,
	"clientv3 login":               (*side).login,
	"clientv3 change-role-and-put": (*side).changeRoleAndPut,

	"do deploy":             (*side).deploy,
	"do configure-restored": (*side).configureRestored,
	"do read-restored":      (*side).readRestored,
	"do count-restored":     (*side).countRestored,
	"do await-peers":        (*side).awaitPeers,
	"do configure-learner":  (*side).configureLearner,
	"do start-learner":      (*side).startLearner,
	"do find-follower":      (*side).findFollower,
	"do add-users":          (*side).addUsers,
	"do watch-as-user":      (*side).watchAsUser,
	"do await-archive":      (*side).awaitArchive,
}

// rangeOf returns the key in a variable. If it ends with a slash, it is a prefix with an end.
func (s *side) rangeOf(variable string) (key, end string) {
	key = s.variables[variable]
	if strings.HasSuffix(key, "/") {
		end = clientv3.GetPrefixRangeEnd(key)
	}
	return key, end
}

func clientRange(variable string, limit int64) interfaceCall {
	return func(s *side, ctx context.Context) (any, error) {
		key, end := s.rangeOf(variable)
		resp, err := s.client.Range(ctx, &pb.RangeRequest{
			Key: []byte(key), RangeEnd: []byte(end), Limit: limit,
		})
		return len(resp.GetKvs()), err
	}
}

func clientv3Range(variable string, limit int64) interfaceCall {
	return func(s *side, ctx context.Context) (any, error) {
		key, end := s.rangeOf(variable)
		resp, err := s.clientv3.Get(ctx, key, clientv3.WithRange(end), clientv3.WithLimit(limit))
		return len((*pb.RangeResponse)(resp).GetKvs()), err
	}
}

func (s *side) clientConnect(ctx context.Context) (any, error) {
	c, err := client.Open(client.Config{Endpoints: s.Addresses()})
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return clientRange("key", 0)(&side{client: c, variables: s.variables}, ctx)
}

func (s *side) clientv3Connect(ctx context.Context) (any, error) {
	c, err := s.connectTo(ctx, s.Members[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return clientv3Range("key", 0)(&side{clientv3: c, variables: s.variables}, ctx)
}

func (s *side) clientPut(ctx context.Context) (any, error) {
	req := &pb.PutRequest{Key: []byte("key"), Value: []byte(s.variables["value"])}
	resp, err := s.client.Put(ctx, req)
	return resp.GetHeader().GetRevision(), err
}

func (s *side) clientv3Put(ctx context.Context) (any, error) {
	resp, err := s.clientv3.Put(ctx, "key", s.variables["value"])
	return (*pb.PutResponse)(resp).GetHeader().GetRevision(), err
}

func (s *side) clientLock(ctx context.Context) (any, error) {
	session, err := clientsession.Open(ctx, s.client, clientsession.Config{})
	if err != nil {
		return nil, err
	}
	defer session.Close()
	lock, err := session.Lock(ctx, "lock")
	if err != nil {
		return nil, err
	}
	return lock.Token, lock.Leave(ctx)
}

func (s *side) clientv3Lock(ctx context.Context) (any, error) {
	session, err := concurrency.NewSession(s.clientv3, concurrency.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	defer session.Close()
	lock := concurrency.NewMutex(session, "lock")
	if err := lock.Lock(ctx); err != nil {
		return nil, err
	}
	return lock.Header().Revision, lock.Unlock(ctx)
}

// clientWatch receives the events of the latest deploy.
func (s *side) clientWatch(ctx context.Context) (any, error) {
	events, complete := 0, errors.New("all events have arrived")
	err := s.client.Watch(ctx, client.Watch{
		Request: &pb.WatchCreateRequest{
			Key: []byte(shopPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(shopPrefix)),
			StartRevision: s.deployed,
		},
		Tell: func(resp *pb.WatchResponse) error {
			events += len(resp.Events)
			if events >= shopLength {
				return complete
			}
			return nil
		},
	})
	if errors.Is(err, complete) {
		return events, nil
	}
	return nil, err
}

func (s *side) clientv3Watch(ctx context.Context) (any, error) {
	events := 0
	responses := s.clientv3.Watch(ctx, shopPrefix, clientv3.WithPrefix(),
		clientv3.WithRev(s.deployed))
	for resp := range responses {
		events += len(resp.Events)
		if events >= shopLength || resp.Err() != nil {
			return events, resp.Err()
		}
	}
	return events, ctx.Err()
}

// deploy gives new values to the keys of shopPrefix, in the revisions $deployed to $revision.
func (s *side) deploy(ctx context.Context) (any, error) {
	for first := 0; first < shopLength; first += manyKeysBatch {
		puts := make([]clientv3.Op, manyKeysBatch)
		for i := range puts {
			value := sharedValues.append(nil, manyKeysValueBytes)
			puts[i] = clientv3.OpPut(fmt.Sprint(shopPrefix, first+i), string(value))
		}
		resp, err := s.clientv3.Txn(ctx).Then(puts...).Commit()
		if err != nil {
			return nil, err
		}
		if first == 0 {
			s.deployed = resp.Header.Revision
		}
		s.set("revision", resp.Header.Revision)
	}
	s.set("deployed", s.deployed)
	s.set("previous", s.deployed-1)
	return nil, nil
}

// configureRestored sets $restored to the flags with which a restore creates the extra member.
func (s *side) configureRestored(ctx context.Context) (any, error) {
	cluster, err := harness.Configure(ctx, s.workDir(), harness.Config{
		Program: s.Program, Flags: s.Flags, Size: 1,
	})
	if err != nil {
		return nil, err
	}
	s.extra = cluster.Members[0]
	dir := filepath.Base(s.extra.Dir)
	s.set("restored", fmt.Sprintf("--data-dir=%s --name=%s --initial-cluster=%[2]s=http://%s "+
		"--initial-advertise-peer-urls=http://%[3]s", dir, s.extra.Name, s.extra.Peer))
	return nil, nil
}

func (s *side) readRestored(ctx context.Context) (any, error) {
	if err := s.extra.Start(); err != nil {
		return nil, err
	}
	return nil, firstRead(ctx, s.extra.Client)
}

// countRestored also kills the member, whose background work would disturb the other system.
func (s *side) countRestored(ctx context.Context) (any, error) {
	count, err := countKeys(ctx, s.extra.Client)
	return count, errors.Join(err, s.extra.Kill())
}

// awaitPeers waits for the five seconds after which etcd accepts membership changes.
func (s *side) awaitPeers(ctx context.Context) (any, error) {
	if s.name == etcdName {
		wait.For(ctx, 5500*time.Millisecond)
	}
	return nil, ctx.Err()
}

func (s *side) configureLearner(context.Context) (_ any, err error) {
	s.extra, err = s.ConfigureJoiner(s.Members...)
	if err != nil {
		return nil, err
	}
	s.set("learner", s.extra.Name)
	s.set("peer", "http://"+s.extra.Peer)
	s.set("oldPeer", "http://"+s.extra.Client) // a port that no other process uses
	return nil, nil
}

func (s *side) startLearner(ctx context.Context) (any, error) {
	if err := s.extra.Start(); err != nil {
		return nil, err
	}
	return nil, s.extra.Ready(ctx)
}

func (s *side) findFollower(ctx context.Context) (any, error) {
	for _, m := range s.Members {
		status, err := s.clientv3.Status(ctx, m.Client)
		if err != nil {
			return nil, err
		}
		if status.Header.MemberId != status.Leader {
			s.set("follower", fmt.Sprintf("%x", status.Header.MemberId))
		}
	}
	return nil, nil
}

// The password of all users, and the number of watches that the user app holds.
const userPassword, userWatches = "secret", 1000

// addUsers adds root and app, each with a role of the same name and access to all keys.
func (s *side) addUsers(ctx context.Context) (_ any, err error) {
	c := s.clientv3
	for _, name := range []string{"root", "app"} {
		_, userErr := c.UserAdd(ctx, name, userPassword)
		_, roleErr := c.RoleAdd(ctx, name)
		_, grantErr := c.UserGrantRole(ctx, name, name)
		_, permissionErr := c.RoleGrantPermission(ctx, name, "\x00", "\x00",
			clientv3.PermissionType(clientv3.PermReadWrite))
		err = errors.Join(err, userErr, roleErr, grantErr, permissionErr)
	}
	return nil, err
}

func (s *side) login(ctx context.Context) (any, error) {
	resp, err := s.clientv3.Authenticate(ctx, "app", userPassword)
	return (*pb.AuthenticateResponse)(resp).GetToken(), err
}

func (s *side) connectAs(user string) (*clientv3.Client, error) {
	c, err := clientv3.New(clientv3.Config{
		Endpoints: s.Addresses(), Username: user, Password: userPassword, Logger: zap.NewNop(),
	})
	if err == nil {
		s.cleanups = append(s.cleanups, c.Close)
	}
	return c, err
}

// watchAsUser enables authentication, and starts watches that last until the side stops.
func (s *side) watchAsUser(ctx context.Context) (any, error) {
	_, enableErr := s.clientv3.AuthEnable(ctx)
	root, rootErr := s.connectAs("root")
	app, appErr := s.connectAs("app")
	if err := errors.Join(enableErr, rootErr, appErr); err != nil {
		return nil, err
	}
	s.root = root
	for range userWatches {
		s.watches = append(s.watches, app.Watch(app.Ctx(), "watched"))
	}
	return nil, nil
}

// changeRoleAndPut changes the watchers' role, writes their key, and returns the number of events.
func (s *side) changeRoleAndPut(ctx context.Context) (any, error) {
	_, roleErr := s.root.RoleGrantPermission(ctx, "app", "other", "",
		clientv3.PermissionType(clientv3.PermRead))
	_, putErr := s.root.Put(ctx, "watched", "value")
	if err := errors.Join(roleErr, putErr); err != nil {
		return nil, err
	}
	events := 0
	for _, watch := range s.watches {
		select {
		case resp := <-watch:
			events += len(resp.Events)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return events, nil
}

// awaitArchive waits until the archive has the store's revision.
func (s *side) awaitArchive(ctx context.Context) (any, error) {
	status, err := s.client.Status(ctx)
	if err != nil {
		return nil, err
	}
	report := s.command(s.programs["kvorum"], []string{"archive", "status", s.variables["archive"]})
	current := outputChecks{mustParseCheck(fmt.Sprintf(`revision %d\b`, status.Header.Revision))}
	for {
		_, err := runOnce(ctx, report, current, nil)
		if err == nil || ctx.Err() != nil {
			return nil, err
		}
		wait.For(ctx, 100*time.Millisecond)
	}
}
