package raftdemo

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// The command logging modes of the thesis.
const (
	noLog = iota
	byApplication
	byLogger
)

var writers = [...]string{
	noLog: "no log", byApplication: "application log", byLogger: "logger",
}

// stores is a set of groups with the same logging mode.
type stores struct {
	groups []*group
	logger *logger // shared by all groups; nil if unused
}

// newStores starts count groups of a program.
func (b *Bench) newStores(
	ctx context.Context, program string, writer, count, members int,
) (_ *stores, err error) {
	s := new(stores)
	defer func() {
		if err != nil {
			s.end()
		}
	}()
	b.Logf("%s: starting %d, %s", program, count, writers[writer])
	for range count {
		g, err := b.newGroup(ctx, program, members, writer == byApplication)
		if err != nil {
			return nil, err
		}
		s.groups = append(s.groups, g)
	}
	if writer == byLogger {
		s.logger, err = b.newLogger(ctx, s.groups...)
	}
	return s, err
}

// checkLogger fails if the logger has exited or has recorded nothing for a group. The groups do not
// wait for it, so its failure would otherwise inflate the results.
func (s *stores) checkLogger(ctx context.Context) error {
	if s.logger == nil {
		return nil
	}
	select {
	case <-s.logger.Done():
		return fmt.Errorf("%s exited: %s", s.logger.Name, s.logger.LastLine())
	default:
	}
	return await(ctx, s.logger.Member, func(context.Context) error {
		sizes, err := s.logger.sizes()
		if slices.Contains(sizes, 0) {
			return errors.New("the logger has recorded nothing for a group")
		}
		return err
	})
}

func (s *stores) end() {
	if s.logger != nil {
		end(s.logger.Member)
	}
	for _, g := range s.groups {
		g.end()
	}
}

// byWriter returns the throughput without logging, and that of the other modes as a percentage of
// it.
func byWriter(what string, thesis []string, rates []float64) []Shape {
	out := []Shape{{what + ", no log", thesis[noLog], digits(rates[noLog])}}
	for w := byApplication; w < len(writers); w++ {
		out = append(out, Shape{
			"… with the " + writers[w], thesis[w],
			fmt.Sprintf("%.0f %%", 100*rates[w]/rates[noLog]),
		})
	}
	return out
}
