package progname

var name = "kvorum"

// Set sets the name of the executable. Call it before any goroutine starts.
func Set(executable string) { name = executable }

// Name returns the name of the executable.
func Name() string { return name }
