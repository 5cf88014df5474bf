package watchprogress

// BatchBytes is the size after which BatchEnd ends a batch. It is far below the limits of a transaction, so
// that a consumer can handle each batch in one.
const BatchBytes = 1 << 20

// Item has the timestamp of a change, and its memory in bytes.
type Item struct {
	CommitTS uint64
	Size     int
}

// BatchEnd returns the number of sorted changes that form the next batch, and their size. It never divides a
// timestamp: a watcher that continues after that timestamp would miss its remaining changes.
func BatchEnd[C any](changes []C, describe func(*C) Item) (n, size int) {
	var last uint64
	for ; n < len(changes); n++ {
		item := describe(&changes[n])
		if n > 0 && size >= BatchBytes && item.CommitTS != last {
			break
		}
		size, last = size+item.Size, item.CommitTS
	}
	return n, size
}
