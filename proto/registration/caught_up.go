package registration

// A store serves from its start, but the cluster can spare another store only once this one has caught up.
// That needs two proofs. The store's raft machines prove that its replicas have all committed entries. The
// scheduler proves that the store lacks no replica, which an empty store cannot know.

const (
	// CaughtUpService is the name of the service in gRPC's health protocol that serves once the store has
	// caught up.
	CaughtUpService = "shoal.CaughtUp"
	// MissingTrailer is the trailer of that health check which describes what the store still waits for.
	MissingTrailer = "shoal-missing-bin"
)

// CatchUp is the scheduler's judgement of a store that is catching up.
type CatchUp struct {
	// Missing describes what the store must still wait for. It is empty if the scheduler knows of nothing.
	Missing string `json:"missing,omitempty"`
}
