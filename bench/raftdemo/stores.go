package raftdemo

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// Who writes the commands of a store down: the modes of the thesis.
const (
	byNobody = iota
	byApplication
	byLogger
)

var writers = [...]string{
	byNobody: "nobody", byApplication: "the application", byLogger: "a logger",
}

// stores are groups with the same writer.
type stores struct {
	groups []*group
	logger *logger // of all of them, nil for none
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
	b.Tell("%s: starting %d, commands written down by %s", program, count, writers[writer])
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

// checkLogger fails if the logger has ended, or has no command of a group. The groups do
// not wait for it, so their figures would only look better.
func (s *stores) checkLogger(ctx context.Context) error {
	if s.logger == nil {
		return nil
	}
	select {
	case <-s.logger.Done():
		return fmt.Errorf("%s has ended: %s", s.logger.Name, s.logger.LastLine())
	default:
	}
	return await(ctx, s.logger.Member, func(context.Context) error {
		sizes, err := s.logger.sizes()
		if slices.Contains(sizes, 0) {
			return errors.New("it has written down nothing of a group")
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

// byWriter are the rate with nobody writing, and those of the other writers as its parts.
func byWriter(what string, thesis []string, rates []float64) []Shape {
	out := []Shape{{what + ", written down by nobody", thesis[byNobody], digits(rates[byNobody])}}
	for w := byApplication; w < len(writers); w++ {
		out = append(out, Shape{
			"… written down by " + writers[w], thesis[w],
			fmt.Sprintf("%.0f %%", 100*rates[w]/rates[byNobody]),
		})
	}
	return out
}
