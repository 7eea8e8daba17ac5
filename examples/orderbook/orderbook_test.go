package main

import (
	"context"
	"encoding/json"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/kvorum/kvorum/examples/orderbook/orderbookpb"
	"github.com/kvorum/kvorum/host"
	"github.com/kvorum/kvorum/host/hosttest"
)

// start runs three members and returns a client for each.
func start(t *testing.T) (context.Context, []*engine, []orderbookpb.OrderBookClient) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	network := hosttest.NewNetwork()
	var engines []*engine
	var clients []orderbookpb.OrderBookClient
	for i, name := range []string{"a", "b", "c"} {
		e := newEngine()
		cfg := config(e)
		cfg.Logger = slog.New(slog.DiscardHandler)
		if cfg.Bootstrap = i == 0; i > 0 {
			cfg.Join = []string{hosttest.Address("a")}
		}
		m, err := host.Open(network.Config(name, cfg))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		if err := m.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
		conn, err := grpc.NewClient("passthrough:///"+hosttest.Address(name),
			grpc.WithContextDialer(network.Dial("client")),
			grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		engines = append(engines, e)
		clients = append(clients, orderbookpb.NewOrderBookClient(conn))
	}
	return ctx, engines, clients
}

func order(side orderbookpb.Side, id, quantity, price string) *orderbookpb.Order {
	return &orderbookpb.Order{Side: side, Id: id, Quantity: quantity, Price: price}
}

// Orders placed at different members match in the same book.
func TestOrdersMatch(t *testing.T) {
	t.Parallel()
	ctx, _, at := start(t)
	for i, o := range []*orderbookpb.Order{
		order(orderbookpb.Side_SELL, "first", "1", "10"),
		order(orderbookpb.Side_SELL, "second", "2", "10"),
		order(orderbookpb.Side_SELL, "dear", "5", "11"),
	} {
		if m, err := at[i].Limit(ctx, o); err != nil || len(m.GetDone()) > 0 {
			t.Fatalf("%v: %v, %v", o, m, err)
		}
	}
	m, err := at[2].Limit(ctx, order(orderbookpb.Side_BUY, "buyer", "2.5", "10.5"))
	if err != nil || len(m.GetDone()) != 2 || m.GetDone()[0].GetId() != "first" ||
		m.GetDone()[1].GetPrice() != "10" || m.GetPartial().GetId() != "second" ||
		m.GetPartial().GetQuantity() != "0.5" || m.GetPartialFilled() != "1.5" {
		t.Errorf("limit order: %v, %v", m, err)
	}
	price, err := at[1].Price(ctx, &orderbookpb.MarketOrder{
		Side: orderbookpb.Side_BUY, Quantity: "1.5",
	})
	if err != nil || price.GetPrice() != "16" {
		t.Errorf("price: %v, %v", price, err)
	}
	m, err = at[0].Market(ctx, &orderbookpb.MarketOrder{
		Side: orderbookpb.Side_BUY, Quantity: "1.5",
	})
	if err != nil || m.GetLeft() != "0" || m.GetPartial().GetId() != "dear" {
		t.Errorf("market order: %v, %v", m, err)
	}
	depth, err := at[1].Depth(ctx, &orderbookpb.DepthRequest{})
	if err != nil || len(depth.GetBids()) != 0 || len(depth.GetAsks()) != 1 ||
		depth.GetAsks()[0].GetQuantity() != "4" {
		t.Errorf("depth: %v, %v", depth, err)
	}
	o, err := at[2].Cancel(ctx, &orderbookpb.OrderID{Id: "dear"})
	if err != nil || o.GetQuantity() != "4" || o.GetUnixNano() == 0 {
		t.Errorf("cancelled: %v, %v", o, err)
	}
}

func TestRejectedOrders(t *testing.T) {
	t.Parallel()
	ctx, engines, at := start(t)
	if _, err := at[0].Limit(ctx, order(orderbookpb.Side_SELL, "a", "1", "10")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		o    *orderbookpb.Order
		code codes.Code
		text string
	}{
		{order(0, "a", "1", "10"), codes.AlreadyExists, "already in the book"},
		{order(0, "b", "1,5", "10"), codes.InvalidArgument, `"1,5": expected a number`},
		{order(0, "b", "1", "-10"), codes.InvalidArgument, "the price must be above zero"},
		{order(0, "", "1", "10"), codes.InvalidArgument, "requires an ID"},
		{order(0, strings.Repeat("x", 129), "1", "10"), codes.InvalidArgument, "requires an ID"},
		{order(7, "b", "1", "10"), codes.InvalidArgument, "the side must be"},
	} {
		_, err := at[1].Limit(ctx, c.o)
		if status.Code(err) != c.code || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%v: %v", c.o, err)
		}
	}
	_, err := at[1].Get(ctx, &orderbookpb.OrderID{Id: "b"})
	if status.Code(err) != codes.NotFound {
		t.Errorf("missing order: %v", err)
	}
	for _, command := range []string{"", "\xff", "\x0a\x00"} {
		if r, err := engines[0].Apply([]byte(command)); status.Code(err) != codes.InvalidArgument {
			t.Errorf("command %q: %x, %v", command, r, err)
		}
	}
}

// A book survives a snapshot round trip.
func TestSnapshot(t *testing.T) {
	e := newEngine()
	for _, o := range []*orderbookpb.Order{order(0, "a", "1", "10"), order(0, "b", "2", "9.99")} {
		c, err := proto.Marshal(&orderbookpb.Command{Kind: &orderbookpb.Command_Limit{Limit: o}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := e.Apply(c); err != nil {
			t.Fatal(err)
		}
	}
	var file strings.Builder
	restored := newEngine()
	if err := e.Snapshot(&file); err != nil {
		t.Fatal(err)
	}
	if err := restored.Restore(strings.NewReader(file.String())); err != nil {
		t.Fatal(err)
	}
	want, _ := json.Marshal(e.book)
	if got, _ := json.Marshal(restored.book); string(got) != string(want) {
		t.Errorf("restored %s, want %s", got, want)
	}
}
