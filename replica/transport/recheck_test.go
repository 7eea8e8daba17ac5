package transport

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kvorum/kvorum/replica/group"
)

func TestRemovedMemberIsRejectedWithoutSendingAMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var removed, rejected atomic.Bool
		w := newWires()
		admit := func(Greeting) error {
			if removed.Load() {
				return ErrRemoved
			}
			return nil
		}
		two := member(t, w, Config{
			Self: 2, Cluster: 9, Listeners: []net.Listener{w.listen("b")}, Admit: admit,
		}, newRecorder())
		defer two.Close()
		one := member(t, w, Config{
			Self: 1, Cluster: 9,
			Refused: func(_ group.MemberID, err error) {
				rejected.Store(errors.Is(err, ErrRemoved))
			},
		}, newRecorder())
		defer one.Close()
		one.SetPeer(2, []string{"http://b"})
		synctest.Wait()
		one.RemovePeer(1)
		time.Sleep(2 * firstRecheckDelay) // fake time; the peer flushes after the first check
		removed.Store(true)
		time.Sleep(2 * firstRecheckDelay)
		if !rejected.Load() {
			t.Error("the removal was not confirmed")
		}
	})
}
