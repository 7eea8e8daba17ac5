package logical

// HasTenants reports whether the process serves the clients of any logical cluster.
func (m *Machine) HasTenants() bool {
	for range m.runners.Range {
		return true
	}
	return false
}
