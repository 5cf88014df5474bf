package registration

import (
	"strconv"
	"strings"
	"time"
)

// Fence makes the stores reject the writes of all clients except its holder. A standby has one, and so has a
// cluster that is about to hand over to its standby. docs/internals/standby.md has the design.
type Fence struct {
	// Epoch is a timestamp, and identifies the holder. Each new holder gets a greater one, and so does the end
	// of the fence.
	Epoch uint64 `json:"epoch"`
	// StandbyOf is the ID of the cluster that this one follows or has followed, or 0.
	StandbyOf uint64 `json:"standby_of,omitempty"`
	// Lifted is set once all clients may write again, except the former holders.
	Lifted bool `json:"lifted,omitempty"`
}

// FenceLease is how long after an answer of the scheduler a store accepts the holder's writes. A store that
// is cut off from the schedulers would otherwise serve a replaced holder without a limit.
const FenceLease = 15 * time.Second

const holderPrefix = "shoal_fence_"

// FenceHolder returns the Context.RequestSource with which the holder of an epoch names itself.
func FenceHolder(epoch uint64) string { return holderPrefix + strconv.FormatUint(epoch, 10) }

// IsFenceHolder reports whether a source is a result of FenceHolder.
func IsFenceHolder(source string) bool { return strings.HasPrefix(source, holderPrefix) }
