package api

import (
	"regexp"
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
)

// The limits of a consumer's hold. The least one is far above the interval of a consumer's reports.
const (
	DefaultHold      = 24 * time.Hour
	MinHold, MaxHold = 10 * time.Minute, 7 * 24 * time.Hour
)

// HeldMetadata is gRPC metadata in the answer to a GetGCState with OriginMetadata. It has the oldest
// timestamp from which the keyspace's changes are kept for consumers, in decimal digits.
const HeldMetadata = "shoal-held"

// Hold makes gc keep the changes that a consumer has not acknowledged.
type Hold struct {
	Name string `json:"name"`
	// Position is a timestamp up to which the consumer has acknowledged all changes.
	Position uint64 `json:"position"`
	// HoldSeconds is the age of Position at which the hold ends.
	HoldSeconds int64 `json:"hold_seconds"`
}

// Validate returns an error unless the name and the duration are within their limits.
func (h Hold) Validate() error {
	if h.HoldSeconds < int64(MinHold/time.Second) || h.HoldSeconds > int64(MaxHold/time.Second) {
		return errcode.Errorf(errcode.Invalid, "a consumer's hold has %d seconds; it must be from 10 minutes to 7 days",
			h.HoldSeconds)
	}
	return CheckConsumerName(h.Name)
}

var consumerName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$`)

// CheckConsumerName returns an error for a name that no consumer can have.
func CheckConsumerName(name string) error {
	if !consumerName.MatchString(name) {
		return errcode.Errorf(errcode.Invalid, "%.100q cannot be the name of a consumer: it must have 1 to 64 letters, "+
			"digits, - and _, and begin with a letter or a digit", name)
	}
	return nil
}

// Consumer is a named watch, as it has last reported to the scheduler.
type Consumer struct {
	// Keyspace is empty for the keys of API version 1.
	Keyspace string `json:"keyspace"`
	Hold
	// LagSeconds is the age of Position.
	LagSeconds int64         `json:"lag_seconds"`
	State      ConsumerState `json:"state"`
}

// ConsumerState compares a consumer's lag with its hold.
type ConsumerState string

// The states. A consumer is behind after half of its hold, and expired after all of it. An expired consumer
// can still continue until the next gc, after which it is lost.
const (
	ConsumerHeld    ConsumerState = "held"
	ConsumerBehind  ConsumerState = "behind"
	ConsumerExpired ConsumerState = "expired"
	ConsumerLost    ConsumerState = "lost"
)
