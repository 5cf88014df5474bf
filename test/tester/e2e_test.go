//go:build e2e

package tester

import (
	"math"
	"testing"
	"time"

	"github.com/shoal-kv/shoal/test/testkit/process"
	"github.com/shoal-kv/shoal/test/testkit/size"
)

// The gate runs the same seeds each time, and a long run new ones.
func TestSeedsOnProcesses(t *testing.T) {
	campaign{
		start: processes(process.Binary(t)), first: size.Pick(1, uint64(time.Now().Unix())), last: math.MaxUint64,
		duration: size.Pick(100*time.Second, time.Hour), without: size.Pick([]string{"huge"}, nil), slowness: 2,
	}.run(t)
}
