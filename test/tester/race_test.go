//go:build racetest

package tester

import (
	"math"
	"testing"
	"time"

	"github.com/shoal-kv/shoal/test/testkit/process"
)

// The race detector watches the clients in this process, and the servers in theirs. It would make a huge
// transaction take minutes.
func TestSeedsWithRaceDetector(t *testing.T) {
	campaign{
		start: processes(process.Binary(t)), first: 1001, last: math.MaxUint64, duration: 30 * time.Second,
		never: []string{"huge", "previous", "many-regions"}, slowness: 4,
	}.run(t)
}
