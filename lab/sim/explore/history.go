package explore

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/kvorum/kvorum/internal/util/assert"
	"github.com/kvorum/kvorum/replica/core"
)

// play executes a history, and returns the state before its first step and after each step. Each
// line of the script is one of:
//
//	CHOICE                 the first possible choice whose text begins with these words
//	run 1 2                the steps of a run of these slots
//	run 1 2 until 1 leads  those steps, until member 1 "leads", or "commits" another entry
//	elect 1 2              time out member 1 and run these slots, until it leads
//	lose 1 2               lose the packets from 1 to 2
//	expect TEXT            require TEXT in the summary of the group
//	begin                  omit the earlier states from the result
func play(s *setup, script string) ([]world, error) {
	w, err := newWorld(s)
	if err != nil {
		return nil, err
	}
	p := &player{world: w, worlds: []world{w}}
	for line := range strings.Lines(script) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}
		if err := p.playLine(words); err != nil {
			return nil, fmt.Errorf("%s: %w%s\n\t%v", strings.Join(words, " "), err, p.summary(),
				p.network)
		}
	}
	return p.worlds, nil
}

type player struct {
	world
	worlds []world
}

func (p *player) playLine(words []string) error {
	switch words[0] {
	case "run":
		return p.playRun(words[1:])
	case "elect":
		return p.playElection(words[1:])
	case "lose":
		from, to := parseSlot(words[1]), parseSlot(words[2])
		p.network = slices.DeleteFunc(slices.Clone(p.network), func(lost *packet) bool {
			return lost.from == from && lost.to == to
		})
		return nil
	case "expect":
		if !strings.Contains(p.summary(), strings.Join(words[1:], " ")) {
			return errors.New("the group is in another state")
		}
		return nil
	case "begin":
		p.worlds = []world{p.world}
		return nil
	}
	for _, c := range p.choices(nil, p.all, allKinds) {
		if strings.HasPrefix(c.String()+" ", strings.Join(words, " ")+" ") {
			err := p.take(c)
			p.worlds = append(p.worlds, p.world)
			return err
		}
	}
	return errors.New("this step is not possible")
}

func (p *player) playRun(words []string) error {
	reached := func() bool { return false }
	conditional := slices.Contains(words, "until")
	if conditional {
		id, condition := parseSlot(words[len(words)-2]), words[len(words)-1]
		words = words[:len(words)-3]
		committed := p.states[id].Committed
		reached = map[string]func() bool{
			"leads":   func() bool { return p.states[id].Role == core.Leader },
			"commits": func() bool { return p.states[id].Committed > committed },
		}[condition]
	}
	var members slots
	for _, word := range words {
		members = members.with(parseSlot(word))
	}
	err := p.run(members, func(choice) bool {
		p.worlds = append(p.worlds, p.world)
		return !reached()
	})
	if err == nil && conditional && !reached() {
		return errNotReached
	}
	return err
}

var errNotReached = errors.New("the run has ended before that")

// playElection needs several attempts if the candidate has yet to learn of the latest term.
func (p *player) playElection(members []string) (err error) {
	const attempts = 8
	for range attempts {
		if err := p.playLine([]string{"timer", members[0]}); err != nil {
			return err
		}
		err = p.playRun(slices.Concat(members, []string{"until", members[0], "leads"}))
		if !errors.Is(err, errNotReached) {
			break
		}
	}
	// The attempts leave dozens of packets behind, which would multiply the states of a search.
	p.network = slices.DeleteFunc(slices.Clone(p.network), func(lost *packet) bool {
		t := lost.message.GetType()
		return t == raftpb.MsgPreVote || t == raftpb.MsgPreVoteResp || t == raftpb.MsgBeat
	})
	return err
}

func parseSlot(word string) slot {
	n := assert.Must(strconv.Atoi(word)) // the scripts are constants
	return slot(n)
}
