package logical

import (
	"io"
	"slices"
	"strings"

	"github.com/kvorum/kvorum/internal/storage/datadir"
	"github.com/kvorum/kvorum/internal/util/durable"
)

// Entries identify a machine by its name, so a machine that restarts with another one updates them.

func (f files) formerNamePath() string { return f.fs.PathJoin(f.dir, "FORMER_NAME") }

// loadFormerName sets formerName. It keeps the name in a file until followRename has finished,
// because the root's member overwrites its own record when it opens.
func (m *Machine) loadFormerName() error {
	fs, path := m.files.fs, m.files.formerNamePath()
	if file, err := fs.Open(path); err == nil {
		defer file.Close()
		name, err := io.ReadAll(io.LimitReader(file, maxEntryFileBytes))
		m.formerName = string(name)
		return err
	}
	id, err := datadir.ReadIdentity(fs, m.cfg.Root.DataDir)
	if err != nil || id.Name == "" || id.Name == m.name || !m.HasData() {
		return nil // the root's member reports an unreadable identity
	}
	m.formerName = id.Name
	return durable.Replace(fs, path, strings.NewReader(id.Name))
}

// followRename replaces the machine's former name in the entries, once the root has the new one.
func (m *Machine) followRename() error {
	if m.formerName == "" || m.root.Load().Local.ServedFor() == 0 {
		return nil
	}
	for {
		e, err := m.change(m.ctx, func(v *view) (*Entry, error) {
			i := slices.IndexFunc(v.sorted, func(e *Entry) bool {
				return (e.Active() || e.Deleted()) && e.isHeldBy(m.formerName) &&
					!e.isHeldBy(m.name)
			})
			if i < 0 || m.peerURLs()[m.formerName] != nil { // another machine has taken the name
				return nil, nil
			}
			next := *v.sorted[i]
			next.Machines = exchange(next.Machines, m.formerName, m.name)
			next.MovingFrom = exchange(next.MovingFrom, m.formerName, m.name)
			return &next, nil
		})
		if err != nil {
			return err
		}
		if e == nil {
			m.formerName = ""
			return m.files.remove(m.files.formerNamePath())
		}
	}
}
