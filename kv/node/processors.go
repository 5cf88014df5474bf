package node

import (
	"os"
	"runtime"
)

// processorsVariable is the Go runtime's variable. A value that the user sets takes precedence.
const processorsVariable = "GOMAXPROCS"

// EnsureProcessors gives Go's scheduler at least two processors, and returns the number of cores. A process
// that is a store calls it once. One of its threads usually waits for the disk, and keeps its processor until
// the runtime notices the wait, which takes longer than many such waits last. With a single processor, no
// read would be served in this time. EnsureProcessors does not override GOMAXPROCS from the environment. More
// processors than cores would cost CPU time, because idle threads search for work.
func EnsureProcessors() (cores int) {
	cores = runtime.GOMAXPROCS(0)
	if cores == 1 && os.Getenv(processorsVariable) == "" {
		runtime.GOMAXPROCS(2)
	}
	return cores
}
