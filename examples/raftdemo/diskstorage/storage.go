package main

import (
	"fmt"

	"github.com/kvorum/kvorum/examples/raftdemo/command"
	"github.com/kvorum/kvorum/examples/raftdemo/journey"
	"github.com/kvorum/kvorum/examples/raftdemo/records"
	"github.com/kvorum/kvorum/host"
)

// maxRecordBytes bounds a record.
const maxRecordBytes = 64 << 10

// storage is the records.
type storage struct {
	disk   *host.Disk
	size   int
	copies *copies
	log    *journey.Log // nil for none
}

func newStorage(size int, log *journey.Log) *storage {
	s := &storage{size: size, log: log}
	s.disk = host.OnDisk(s.apply)
	s.copies = newCopies(s.disk, size)
	return s
}

// Check implements demo.Store.
func (s *storage) Check(c command.Command) error {
	if len(c.Value) > s.size {
		return fmt.Errorf("a value of %d bytes: a record has %d (-size)", len(c.Value), s.size)
	}
	_, err := records.ParseKey(c.Key)
	return err
}

// Get implements demo.Store.
func (s *storage) Get(key string) (value string, err error) {
	n, err := records.ParseKey(key)
	if err != nil {
		return "", err
	}
	err = s.disk.View(func(r *host.Reader) error {
		value = string(records.Get(r, n))
		return nil
	})
	return value, err
}

// apply carries out a pb.Command. Its result is the value of a get.
func (s *storage) apply(b *host.Batch, data []byte) (result []byte, err error) {
	c, err := records.Parse(data, b.Index())
	if err != nil {
		return nil, err
	}
	at := records.Apply(b, c)
	if c.Op == command.Get {
		result = records.Get(&b.Reader, c.Record)
	}
	s.copies.changed(c.Record, at.Count)
	if s.log != nil {
		s.log.Write(c.Command, at.Nth)
	}
	return result, nil
}
