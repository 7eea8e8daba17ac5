package lifecycle

import "fmt"

// Others returns the names of the desired pods, except for this member's.
func (p Pods) Others() (names []string) {
	for n := p.first; n < p.first+p.count; n++ {
		if n != p.set.ordinal {
			names = append(names, fmt.Sprintf("%s-%d", p.set.name, n))
		}
	}
	return names
}
