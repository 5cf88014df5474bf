package commands

import (
	"time"

	"github.com/shoal-kv/shoal/internal/errcode"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/proto/region"
	"github.com/shoal-kv/shoal/proto/registration"
)

// Fence is the cluster's fence as a store knows it.
type Fence struct {
	registration.Fence
	// holder is the source of the holder's requests, which the store accepts until leaseEnd.
	holder   string
	leaseEnd time.Duration
}

// Fence returns nil if the cluster has never had a fence.
func (r *Restrictions) Fence() *Fence {
	if r == nil {
		return nil
	}
	return r.fence.Load()
}

// hearFence ignores an answer that a later one has overtaken.
func (r *Restrictions) hearFence(told *registration.Fence) {
	for told != nil {
		old := r.fence.Load()
		if old != nil && old.Epoch > told.Epoch {
			return
		}
		next := &Fence{*told, registration.FenceHolder(told.Epoch), r.Now() + registration.FenceLease}
		if r.fence.CompareAndSwap(old, next) {
			return
		}
	}
}

var (
	errFenceLease = &region.ServerIsBusyError{Reason: "the store does not know who holds the cluster's fence now"}
	errNotHolder  = errcode.Errorf(errcode.Disabled, "the cluster's fence rejects this process, because it no longer holds it")
	errFenced     = errcode.Errorf(errcode.Disabled, "the cluster's fence rejects writes: use the cluster that has taken over, "+
		"or end the fence with `shoal ctl fence --lift`")
	errBeforePromotion = errcode.Errorf(errcode.TooOld, "the transaction began before the standby was promoted: begin it again")
)

// CheckFence returns an error if the fence rejects a request, and reports whether the request is the
// holder's. The requests that end transactions always pass: readers need them, and a commit that is repeated
// after a lost answer must learn its outcome.
func (g *Gate) CheckFence(q *Applicant) (ofHolder bool, err error) {
	f := g.Restrictions.Fence()
	if f == nil {
		return false, nil
	}
	ofHolder = !f.Lifted && q.Source == f.holder && (q.Rights == nil || !q.Rights.Enforced())
	writes := q.Writes && !q.Uses.Ends && !q.Splits
	switch {
	case ofHolder && writes && g.Restrictions.Now() > f.leaseEnd:
		return false, errFenceLease
	case ofHolder:
		return true, nil
	case writes && registration.IsFenceHolder(q.Source):
		return false, errNotHolder
	case f.Lifted:
		return false, f.checkStart(&q.Uses)
	case f.StandbyOf != 0 && (writes || q.Present): // the present may be in the middle of a round
		return false, errcode.Errorf(errcode.Disabled, "the cluster's fence rejects writes: this is a standby of cluster %d "+
			"until `shoal ctl promote`", f.StandbyOf)
	case writes:
		return false, errFenced
	}
	return false, nil
}

// checkStart rejects the commit of a transaction that began on a standby. All clients of a standby get the
// same timestamp, so the locks and records of such transactions could not be distinguished.
func (f *Fence) checkStart(uses *request.Uses) error {
	if start := uses.Prewrite.StartTS; f.StandbyOf != 0 && start != 0 && start < f.Epoch {
		return errBeforePromotion
	}
	return nil
}
