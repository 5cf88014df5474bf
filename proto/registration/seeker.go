package registration

// SeekerHeader is the metadata key of a Seeker in GetMembers requests.
const SeekerHeader = "shoal-seeker-bin"

// Seeker is a store that looks for the leading scheduler. A store sends no other request while it cannot
// reach that leader, or while the schedulers at its addresses lead another cluster.
type Seeker struct {
	ClusterID uint64 `json:"cluster_id"`
	StoreID   uint64 `json:"store_id"`
	// StatusAddress is empty if the store has no status server, or does not start.
	StatusAddress string `json:"status_address,omitempty"`
}
