package api

// The headers with which a client of the HTTP API stays with its cluster.
const (
	// ClusterHeader has the ID of the scheduler's cluster in an answer. In a request it is optional, and a
	// scheduler of another cluster rejects the request with status 421.
	ClusterHeader = "Shoal-Cluster"
	// SchedulersHeader has a value for each client URL of the schedulers, in the leader's answers.
	SchedulersHeader = "Shoal-Schedulers"
)

// OriginMetadata is gRPC metadata of GetGCState. The request has the name of a keyspace, which may be empty,
// and the answer has its Origin in JSON.
const OriginMetadata = "shoal-origin-bin"

// Origin is where the history of a cluster or of a keyspace begins, if other keys may have had its address or
// its name before. Otherwise it is zero.
type Origin struct {
	// Since is the timestamp at which a restore has finished, or at which the keyspace was created. An earlier
	// timestamp belongs to the former keys: a read at it would find nothing, and a watch would miss deletions.
	Since uint64 `json:"since_timestamp"`
	// Cluster is the cluster whose backup was restored, or 0. AsOf is the restored moment.
	Cluster uint64 `json:"cluster_id,omitempty"`
	AsOf    uint64 `json:"as_of_timestamp,omitempty"`
}

// Restored reports that the restore of another cluster's backup has finished.
type Restored struct {
	Origin
	// Keyspace is the only keyspace that got rows, or empty.
	Keyspace string `json:"keyspace,omitempty"`
}
