package logical_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kvorum/kvorum/internal/node"
	"github.com/kvorum/kvorum/internal/testutil/testrun"
)

// TestStoppingMachineCompletesRequests stops the machine to which a client is connected, while the
// client's write waits for a disk. The disk resumes after the shutdown's usual deadline.
func TestStoppingMachineCompletesRequests(t *testing.T) {
	testrun.RequireFull(t)
	t.Parallel()
	for kind, via := range map[string]int{
		"local": 1, "forwarded": 2, "local HTTP": 1, "forwarded HTTP": 2, "local HTTP2": 1,
	} {
		t.Run(kind, func(t *testing.T) {
			disk := newFaultyDisk()
			inTime, expire := context.WithCancel(t.Context())
			f := startTuned(t, via, func(_ int, cfg *node.Config) {
				cfg.Server.FS = disk
				cfg.Server.Logger = onMessage(cfg.Server.Logger, "extending the shutdown", expire)
			})
			ports := map[string]int{"a": f.create(f.request("a", "m1"))}
			if via != 1 {
				// Only a local member logs that the usual deadline has passed.
				ports["b"] = f.create(f.request("b", name(via)))
			}
			var syncing sync.WaitGroup
			reached := make(map[string]func())
			for cluster, port := range ports {
				f.put(port, "k", "before", via)
				syncing.Add(1)
				reached[cluster] = sync.OnceFunc(syncing.Done)
			}
			watch, err := pb.NewWatchClient(f.dialPlain(via, ports["a"])).Watch(t.Context())
			f.must(err)

			stalled, resume := context.WithCancel(t.Context())
			disk.onWrite.Store(new(func(path string) {
				for cluster := range ports {
					inCluster := strings.Contains(path, "/clusters/"+cluster+"-")
					if inCluster && strings.Contains(path, "/log/") {
						reached[cluster]()
						<-stalled.Done()
					}
				}
			}))
			var requests sync.WaitGroup
			for cluster, port := range ports {
				kv := pb.NewKVClient(f.dialPlain(via, port))
				requests.Go(func() {
					// A write that fails early must not leave the test waiting.
					defer reached[cluster]()
					defer expire()
					var err error
					if strings.Contains(kind, "HTTP") {
						err = deleteOverHTTP(f.address(via, port), strings.HasSuffix(kind, "2"))
					} else {
						_, err = kv.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
					}
					if err != nil || stalled.Err() == nil {
						t.Errorf("the write to %s returned %v; stalled: %t", cluster, err,
							stalled.Err() == nil)
					}
				})
			}
			requests.Go(func() {
				defer resume()
				if _, err := watch.Recv(); !strings.Contains(fmt.Sprint(err), "server stopped") {
					t.Errorf("the watch returned %v", err)
				}
				<-inTime.Done()
			})
			syncing.Wait()
			f.stop(via)
			requests.Wait()
		})
	}
}

// onMessage returns a logger that also calls f for each message that starts with prefix.
func onMessage(log *slog.Logger, prefix string, f func()) *slog.Logger {
	inspect := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.MessageKey && strings.HasPrefix(a.Value.String(), prefix) {
			f()
		}
		return a
	}
	observer := slog.NewTextHandler(io.Discard, &slog.HandlerOptions{ReplaceAttr: inspect})
	return slog.New(slog.NewMultiHandler(log.Handler(), observer))
}

// dialPlain returns a connection that, unlike package client, neither retries nor fails over.
func (f *fleet) dialPlain(machine, port int) *grpc.ClientConn {
	conn, err := grpc.NewClient(f.address(machine, port),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	f.must(err)
	f.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func deleteOverHTTP(address string, http2 bool) error {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!http2)
	transport.Protocols.SetUnencryptedHTTP2(http2)
	defer transport.CloseIdleConnections()
	req, _ := http.NewRequest(http.MethodDelete, "http://"+address+"/kv/k", nil)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusBadRequest {
		return errors.New(resp.Status)
	}
	return nil
}
