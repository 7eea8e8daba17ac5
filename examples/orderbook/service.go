package main

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/examples/orderbook/book"
	"github.com/kvorum/kvorum/examples/orderbook/orderbookpb"
	"github.com/kvorum/kvorum/host"
)

// service implements the gRPC service on any member. Changes are proposed through Raft, and queries
// use linearizable reads.
type service struct {
	orderbookpb.UnimplementedOrderBookServer
	member *host.Member
	engine *engine
}

// propose replicates c and decodes its result into out.
func propose[M proto.Message](
	ctx context.Context, s *service, c *orderbookpb.Command, out M,
) (M, error) {
	command, err := proto.Marshal(c)
	if err != nil {
		return out, err
	}
	result, err := s.member.Propose(ctx, command)
	if err != nil {
		return out, err
	}
	return out, proto.Unmarshal(result, out)
}

func (s *service) Limit(
	ctx context.Context, o *orderbookpb.Order,
) (*orderbookpb.Match, error) {
	o.UnixNano = time.Now().UnixNano()       // set here because Apply must be deterministic
	ctx = host.WithCommandName(ctx, "limit") // a retry has another time, but is the same command
	return propose(ctx, s, &orderbookpb.Command{
		Kind: &orderbookpb.Command_Limit{Limit: o},
	}, &orderbookpb.Match{})
}

func (s *service) Market(
	ctx context.Context, o *orderbookpb.MarketOrder,
) (*orderbookpb.Match, error) {
	return propose(ctx, s, &orderbookpb.Command{
		Kind: &orderbookpb.Command_Market{Market: o},
	}, &orderbookpb.Match{})
}

func (s *service) Cancel(
	ctx context.Context, id *orderbookpb.OrderID,
) (*orderbookpb.Order, error) {
	return propose(ctx, s, &orderbookpb.Command{
		Kind: &orderbookpb.Command_Cancel{Cancel: id},
	}, &orderbookpb.Order{})
}

// read calls query on the book with linearizable consistency.
func (s *service) read(ctx context.Context, query func(*book.Book) error) error {
	var queryErr error
	if err := s.member.Read(ctx, func() { queryErr = query(s.engine.book) }); err != nil {
		return err
	}
	if queryErr != nil {
		return toStatus(queryErr)
	}
	return nil
}

func (s *service) Get(
	ctx context.Context, id *orderbookpb.OrderID,
) (out *orderbookpb.Order, err error) {
	err = s.read(ctx, func(b *book.Book) error {
		o, err := b.Order(id.GetId())
		out = toProto(o)
		return err
	})
	return out, err
}

func (s *service) Depth(
	ctx context.Context, _ *orderbookpb.DepthRequest,
) (*orderbookpb.DepthResponse, error) {
	out := &orderbookpb.DepthResponse{}
	err := s.read(ctx, func(b *book.Book) error {
		asks, bids := b.Depth()
		out.Asks, out.Bids = levelsToProto(asks), levelsToProto(bids)
		return nil
	})
	return out, err
}

func levelsToProto(levels []book.Level) (out []*orderbookpb.Level) {
	for _, l := range levels {
		out = append(out, &orderbookpb.Level{
			Price: l.Price.String(), Quantity: l.Quantity.String(),
		})
	}
	return out
}

func (s *service) Price(
	ctx context.Context, o *orderbookpb.MarketOrder,
) (*orderbookpb.PriceResponse, error) {
	out := &orderbookpb.PriceResponse{}
	err := s.read(ctx, func(b *book.Book) error {
		quantity, err := book.ParseDecimal(o.GetQuantity())
		if err != nil {
			return err
		}
		cost, err := b.MarketPrice(book.Side(o.GetSide()), quantity)
		out.Price = cost.String()
		return err
	})
	return out, err
}
