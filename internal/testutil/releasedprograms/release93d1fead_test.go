package releasedprograms

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hostpb"
	"github.com/kvorum/kvorum/host/hosttest"
)

func Test93d1feadBackupWithoutAccessControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		start(t, n, "a", host.Config{State: records("")})
		stream, err := hostpb.NewBackupClient(dial(t, n)).Save(within(t), &hostpb.SaveRequest{})
		must(t, err)
		_, err = stream.Recv()
		must(t, err)
	})
}

func Test93d1feadRequestsWaitUntilTheirDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := hosttest.NewNetwork()
		a := start(t, n, "a", host.Config{State: records("")})
		start(t, n, "b", host.Config{State: records("")})
		n.Cut("a", "b")
		time.AfterFunc(30*time.Second, n.Heal)
		read := make(chan error, 1)
		go func() { read <- a.Read(within(t), func() {}) }()
		_, err := a.Propose(within(t), []byte("key"))
		must(t, err)
		must(t, <-read)
	})
}

func Test93d1feadSlowCommandWithoutADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, hosttest.NewNetwork(), "a", host.Config{
			State: host.OnDisk(func(*host.Batch, []byte) ([]byte, error) {
				idle(15 * time.Second)
				return nil, nil
			}),
		})
		_, err := a.Propose(t.Context(), []byte("key"))
		must(t, err)
	})
}
