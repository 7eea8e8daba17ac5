package health

import (
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/kvorum/kvorum/client/clusterspb"
	"github.com/kvorum/kvorum/client/memberspb"
)

// This file derives a Member from the texts of a status, where there is nothing else, as with etcd.

// FromStatus describes the member that sent a status.
func FromStatus(s *pb.StatusResponse) Member {
	if m := Attached(s).Member; m != nil {
		return *m
	}
	id := s.GetHeader().GetMemberId()
	m := Member{
		ID: hex(id), Running: true, Learner: s.IsLearner, Leads: s.Leader == id,
		HasLeader: s.Leader != 0, Version: memberspb.VersionOf(s),
	}
	for _, text := range s.Errors {
		m.ObserveText(text)
	}
	return m
}

// FromLogicalMember describes a running member of a logical cluster.
func FromLogicalMember(l *clusterspb.LogicalMember) Member {
	m := Member{
		ID: hex(l.Id), Name: l.Machine, Running: true, Leads: l.Role == "leader",
		Learner: l.Role == "learner", Joining: l.Role == "learner", HasLeader: l.HasLeader,
		Starting: !l.Ready, Confirmed: l.Ready && l.HasLeader,
	}
	for _, text := range l.Problems {
		m.ObserveText(text)
	}
	return m
}

// ObserveText adds the observation that a text of an Output stands for. It ignores "".
func (m *Member) ObserveText(text string) {
	if text != "" {
		m.Observe(parse(text))
	}
}

// LeavesMemberIntact reports whether an error in etcd's status is about a limit or a flag, so that
// replacing the member would not help.
func LeavesMemberIntact(statusError string) bool {
	return parse(statusError).Code.row().effects&intact != 0
}

func parse(text string) Observation {
	var id uint64
	var alarm string
	if _, err := fmt.Sscanf(text, "memberID:%d alarm:%s", &id, &alarm); err == nil {
		return Alarm(id, alarm)
	}
	for _, r := range table {
		for _, out := range []Output{StatusErrors, MemberProblems} {
			before, after, hasDetail := strings.Cut(r.texts[out], "{detail}")
			rest, starts := strings.CutPrefix(text, before)
			detail, ends := strings.CutSuffix(rest, after)
			if before != "" && starts && ends && hasDetail == (detail != "") {
				return Observation{Code: r.code, Detail: detail}
			}
		}
	}
	return Observation{Code: OtherError, Detail: text}
}

// Alarm returns the observation of one of etcd's alarms.
func Alarm(member uint64, kind string) Observation {
	o := Observation{Code: UnknownAlarm, Subject: hex(member), Detail: kind}
	switch kind {
	case pb.AlarmType_NOSPACE.String():
		o.Code = NoSpace
	case pb.AlarmType_CORRUPT.String():
		o.Code = Corrupt
	}
	return o
}

func hex(id uint64) string { return strconv.FormatUint(id, 16) }
