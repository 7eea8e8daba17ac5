package node

import (
	"net/http"
	"time"

	"github.com/kvorum/kvorum/internal/api/etcdhttp"
	"github.com/kvorum/kvorum/internal/member"
)

// guards are the checks that all client APIs of a member share: its memory budgets, and
// whether it has joined its cluster or is leaving it.
type guards struct {
	http    etcdhttp.Memory
	join    *etcdhttp.JoinGate
	removal *etcdhttp.RemovalGate
}

func newGuards(server *member.Server, joined <-chan struct{}) guards {
	memory := server.Admission.Budgets
	return guards{
		http: etcdhttp.Memory{
			Bodies: memory.Bodies, Responses: memory.Responses,
			MaxRequestBytes: server.Local.MaxRequestBytes(),
		},
		removal: new(etcdhttp.RemovalGate),
		join: &etcdhttp.JoinGate{
			Joined: joined, Expected: time.Now().Add(server.Local.RequestTimeout()),
		},
	}
}

// clientHandler returns the HTTP handler of the client addresses.
func (g guards) clientHandler(cfg etcdhttp.Config) (http.Handler, error) {
	cfg.Other = g.join.REST(cfg.Other)
	if cfg.Gateway != nil {
		cfg.Gateway = etcdhttp.GuardGateway(cfg.Gateway, g.join)
	}
	handler, err := etcdhttp.New(cfg)
	if err != nil {
		return nil, err
	}
	return g.removal.Handler(g.http.Limit(handler)), nil
}
