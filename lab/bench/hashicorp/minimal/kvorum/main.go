package main

import (
	"context"
	"fmt"
	"io"
	"log"

	"github.com/kvorum/kvorum/host"
)

type counter struct{ n int }

func (c *counter) Apply([]byte) ([]byte, error) { c.n++; return fmt.Append(nil, c.n), nil }
func (c *counter) Snapshot(w io.Writer) error   { _, err := fmt.Fprint(w, c.n); return err }
func (c *counter) Restore(r io.Reader) error    { _, err := fmt.Fscan(r, &c.n); return err }

func main() {
	m, err := host.Open(host.Config{ID: "a", Bootstrap: true, State: host.InMemory(&counter{})})
	check(err)
	n, err := m.Propose(context.Background(), nil)
	check(err)
	fmt.Println(string(n))
	check(m.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
