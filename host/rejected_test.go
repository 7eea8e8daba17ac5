package host_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/kvorum/kvorum/host"
)

var errSoldOut = errors.New("sold out")

// rejecting returns a journal that rejects every command with err.
func rejecting(err error) journal {
	return journal{line: func(host.CommandInfo, string) (string, error) { return "", err }}
}

func TestRejectionKeepsItsDetailsAndCauses(t *testing.T) {
	t.Parallel()
	seats, _ := status.New(codes.OutOfRange, "3 seats").WithDetails(wrapperspb.Int64(3))
	eachJournalKind(t, func(t *testing.T, g *journals) {
		wantDetails := func(where string, err error) {
			t.Helper()
			if s := status.Convert(err); s.Code() != codes.OutOfRange || len(s.Details()) != 1 {
				t.Errorf("%s: %v, with the details %v", where, err, s.Details())
			}
		}
		propose := func(name string) {
			t.Helper()
			_, err := g.members[name].Propose(host.WithIdempotencyKey(within(t), "k"), nil)
			wantDetails(name, err)
			if !errors.Is(err, errSoldOut) || !errors.Is(err, seats.Err()) ||
				errors.Is(err, errors.New("sold")) {
				t.Errorf("%s: errors.Is fails for %v", name, err)
			}
		}
		j := rejecting(fmt.Errorf("reserve: %w", errors.Join(errSoldOut, seats.Err())))
		g.runAll(j, "a")
		propose("a")
		g.runAll(j, "a", "b") // the retries get the result from a restart and from a snapshot
		propose("a")
		propose("b")
		_, err := g.dial("b").Propose(within(t), nil)
		wantDetails("the client", err)
	})
}

func TestRejectionIsNeverTakenForAnErrorOfTheLibrary(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		a := g.run("a", rejecting(errors.Join(host.ErrUnknown, host.ErrLeadershipLost,
			host.ErrSessionExpired, host.ErrCommandMismatch)), host.Config{})
		_, at, err := a.ProposeIndexed(within(t), nil)
		if _, rejected := err.(*host.Rejected); !rejected || at == 0 ||
			errors.Is(err, host.ErrUnknown) {
			t.Errorf("%T at index %d: %v", err, at, err)
		}
	})
}

func TestRejectionMayWrapANilPointer(t *testing.T) {
	t.Parallel()
	eachJournalKind(t, func(t *testing.T, g *journals) {
		var cause *json.SyntaxError // its method Error panics, which package fmt tolerates
		a := g.run("a", rejecting(fmt.Errorf("%w: %w", errSoldOut, cause)), host.Config{})
		if _, err := a.Propose(within(t), nil); !errors.Is(err, errSoldOut) {
			t.Error(err)
		}
	})
}

func TestRejectionWithABinaryTextKeepsItsDetails(t *testing.T) {
	t.Parallel()
	seats, _ := status.New(codes.OutOfRange, "key \xff").WithDetails(wrapperspb.Int64(3))
	eachJournalKind(t, func(t *testing.T, g *journals) {
		g.runAll(rejecting(seats.Err()), "a")
		_, err := g.dial("a").Propose(within(t), nil)
		if s := status.Convert(err); s.Code() != codes.OutOfRange || len(s.Details()) != 1 {
			t.Errorf("%v, with the details %v", err, s.Details())
		}
	})
}
