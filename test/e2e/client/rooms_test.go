//go:build e2e

package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/shoal-kv/shoal"
)

// hours is the length of a booking. Its key ends with its first hour, from 0 to 9.
const hours = 4

// book books a room if no booking overlaps, and otherwise cancels one that does. Overlapping bookings have
// different keys, so only the validation of the range keeps them apart. It fails the test if its snapshot has
// two of them.
func book(ctx context.Context, t *testing.T, db *shoal.DB, room string) error {
	wanted := rand.N(10)
	return db.Update(ctx, func(tx *shoal.Tx) error {
		var obstacle []byte
		previous := -hours
		for row, err := range tx.Scan(shoal.Prefix(room)) {
			if err != nil {
				return err
			}
			begins := int(row.Key[len(room)] - '0')
			assert.GreaterOrEqual(t, begins, previous+hours, "%s is booked at %d and at %d", room, previous, begins)
			previous = begins
			if wanted < begins+hours && begins < wanted+hours {
				obstacle = row.Key
			}
		}
		if obstacle != nil {
			return tx.Delete(obstacle)
		}
		return tx.Put(fmt.Append(nil, room, wanted), []byte("booked"))
	})
}
