package fakekubelet

import (
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// Lookup resolves a DNS name. A name can be found and have no addresses.
type Lookup func(name string) (at []netip.Addr, found bool)

// ServeNames serves DNS for services and pods until close is called.
func ServeNames(lookup Lookup) (close func() error, err error) {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(NodeAddress, "53"))
	if err != nil {
		return nil, err
	}
	go runNames(conn, lookup)
	return conn.Close, nil
}

func runNames(conn net.PacketConn, lookup Lookup) {
	b := make([]byte, 1500)
	for {
		n, from, err := conn.ReadFrom(b)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(b[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		if answer, err := answerTo(m, lookup); err == nil {
			_, _ = conn.WriteTo(answer, from)
		}
	}
}

func answerTo(m dnsmessage.Message, lookup Lookup) ([]byte, error) {
	q := m.Questions[0]
	m.Response, m.RecursionAvailable, m.Additionals = true, true, nil
	at, found := lookup(strings.TrimSuffix(strings.ToLower(q.Name.String()), "."))
	if !found {
		m.RCode = dnsmessage.RCodeNameError
	}
	if q.Type == dnsmessage.TypeA {
		for _, a := range at {
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 1},
				Body:   &dnsmessage.AResource{A: a.As4()},
			})
		}
	}
	return m.Pack()
}
