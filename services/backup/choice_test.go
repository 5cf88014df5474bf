package backup

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/shoal-kv/shoal/internal/timestamp"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/watch"
)

// history is the model of a generation: a full backup at a tick, and one letter for each later tick of its
// log. A dot is whole, g is a gap, and d is damaged.
type history struct {
	at              uint64
	log             []rune
	lost, unchecked bool
}

// tick is the difference between the timestamps of two ticks, a millisecond.
const tick = 1 << timestamp.LogicalBits

func drawHistories(t *rapid.T, data registration.Data) (model []history, all []*Generation) {
	at := uint64(0)
	for range rapid.IntRange(1, 7).Draw(t, "generations") {
		at += rapid.Uint64Range(1, 4).Draw(t, "pause")
		state := rapid.IntRange(0, 5).Draw(t, "state")
		h := history{at: at, lost: state == 4, unchecked: state == 5}
		if data.HasTransactions() {
			h.log = rapid.SliceOfN(rapid.SampledFrom([]rune("........gd")), 0, 9).Draw(t, "log")
		}
		model, all = append(model, h), append(all, h.generation(data))
	}
	return model, all
}

func (h *history) end() uint64 { return h.at + uint64(len(h.log)) }

// has reports whether the log leads to a tick without any of the bad letters.
func (h *history) has(at uint64, bad ...rune) bool {
	return !h.lost && h.at <= at && at <= h.end() &&
		!slices.ContainsFunc(h.log[:at-h.at], func(r rune) bool { return slices.Contains(bad, r) })
}

// generation returns what Open finds.
func (h *history) generation(data registration.Data) *Generation {
	g := &Generation{Timestamp: h.at * tick, Complete: true, Checked: !h.unchecked}
	if h.lost {
		g.Err, g.lastChunk = errors.New("lost"), h.end()*tick
		return g
	}
	c := &Changes{m: &Manifest{Data: data}, End: g.Timestamp}
	for _, letter := range h.log {
		if letter == 'd' {
			c.damage = &damage{"damaged", h.end() * tick}
			break
		}
		if letter == 'g' {
			c.gaps = append(c.gaps, watch.Gap{After: c.End, Cause: "a bulk load"})
		}
		c.End += tick
	}
	g.Interval = &Interval{Backup: c.m, From: g.Timestamp, Until: c.End}
	if data.HasTransactions() {
		g.Changes = c
	}
	return g
}

// newestWith returns the index of the newest history that a function selects, or -1.
func newestWith(model []history, selects func(*history) bool) int {
	i := len(model) - 1
	for i >= 0 && !selects(&model[i]) {
		i--
	}
	return i
}

var kindsOfData = rapid.SampledFrom([]registration.Data{
	registration.TxnData, registration.KeyspaceData, registration.RawData,
})

// Each moment is restored exactly, with the newest raw keys, or is refused with the last moment that works.
func TestChoiceAgainstAModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := kindsOfData.Draw(t, "data")
		model, all := drawHistories(t, data)
		mixed, latest, lastWhole := data == registration.KeyspaceData, uint64(0), uint64(0)
		for _, h := range model {
			latest = max(latest, h.end())
		}
		check := func(at uint64, r Request) {
			log := newestWith(model, func(h *history) bool { return h.has(at, 'g', 'd') })
			base, advised := log, at
			switch {
			case log >= 0 && mixed:
				base = newestWith(model, func(h *history) bool { return !h.lost && h.at <= at })
			case log < 0 && r.AllowGaps:
				log = newestWith(model, func(h *history) bool { return h.has(at, 'd') })
				base = log
			}
			c := choose(all, r, nil)
			err := c.refusal(all, r)
			if log >= 0 && (r.Timestamp != Latest || !mixed || base == len(model)-1) {
				require.NoError(t, err)
				require.Equal(t, Choice{all[base], all[log], at * tick, at * tick}, c)
				return
			}
			require.Error(t, err)
			if log < 0 {
				advised = lastWhole
			}
			if advised > 0 {
				require.ErrorContains(t, err, fmt.Sprint("--until ", advised*tick))
			}
		}
		for at := range latest + 1 {
			if newestWith(model, func(h *history) bool { return h.has(at, 'g', 'd') }) >= 0 {
				lastWhole = at
			}
			m := Moment{Timestamp: at * tick}
			if newestWith(model, func(h *history) bool { return h.at <= at && at <= h.end() }) < 0 {
				_, err := (&Catalog{Generations: all}).Preview(t.Context(), Request{Moment: m})
				require.ErrorContains(t, err, "no generation")
				continue
			}
			check(at, Request{Moment: m})
			check(at, Request{Moment: m, AllowGaps: true})
		}
		check(latest, Request{Moment: Moment{Timestamp: Latest}})
		check(latest, Request{Moment: Moment{Timestamp: Latest}, AllowGaps: true})
	})
}
