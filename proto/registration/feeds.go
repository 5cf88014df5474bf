package registration

// MaxFeeds is the number of clients that a store reports.
const MaxFeeds = 20

// WatcherHeader is the metadata key of Feed.Watcher, which has at most MaxWatcher bytes.
const (
	WatcherHeader = "shoal-watcher-bin"
	MaxWatcher    = 64
)

// EmptyOld is the Generation of a feed's committed row whose old value is empty. The protocol sends the same
// for an empty and for an absent value, and uses Generation only for prewrites.
const EmptyOld = 1

// Feed describes a client's stream of changes, and what its timestamp waits for.
type Feed struct {
	// Client is the client's address.
	Client string `json:"client"`
	// Watcher is the same in the streams of one client to all stores; empty if the client does not send one.
	Watcher string `json:"watcher,omitempty"`
	// Regions is the number of regions whose changes the client receives, and Starting the number of those whose
	// existing changes are still being sent.
	Regions  int `json:"regions"`
	Starting int `json:"starting,omitempty"`
	// QueuedBytes is the size of the changes that the client has not received.
	QueuedBytes int `json:"queued_bytes,omitempty"`
	// BehindMS is the age of the timestamp up to which everything was sent, and RegionID the region that has the
	// least one. Both are 0 if there is none yet.
	BehindMS uint64 `json:"behind_ms,omitempty"`
	RegionID uint64 `json:"region_id,omitempty"`
	// HeldBy is the lock that holds back the timestamp of this region, if there is one.
	HeldBy *FeedLock `json:"held_by,omitempty"`
}

// FeedLock is a lock of a transaction that has not ended.
type FeedLock struct {
	// Key is the beginning of the locked key, as users know it, in hexadecimal digits.
	Key string `json:"key"`
	// AgeMS is the time since the transaction began.
	AgeMS uint64 `json:"age_ms"`
}
