package playground

import (
	"math/rand/v2"

	"github.com/pingcap/errors"
)

// The offsets of FreeOffset keep all ports away from the defaults, and below those that Linux gives to
// outgoing connections.
const (
	minFreeOffset = 1000
	maxFreeOffset = 12000
)

// FreeOffset finds a PortOffset with which no port of the cluster is in use. Another process can still take
// one of them before the playground starts, which then fails with an error that says so.
func (o Options) FreeOffset() (int, error) {
	var err error
	for range 20 {
		o.PortOffset = minFreeOffset + rand.IntN(maxFreeOffset-minFreeOffset)
		if err = requireFree(o.plan(o.DataDir)); err == nil {
			return o.PortOffset, nil
		}
	}
	return 0, errors.Annotate(err, "found no free ports")
}
