package registration

// Safeguards describe how a store or a scheduler is protected, and whether its logs work. The health of the
// cluster and the checklist of its security are made from them.
type Safeguards struct {
	// Keys are the fingerprints of the process's public key and of its authorities' keys; none in plain text.
	Keys []string `json:"keys,omitempty"`
	// NameKinds is security.cert-name, if it is not the default.
	NameKinds []string `json:"name_kinds,omitempty"`
	// ListsMembers is set if security.member-names is.
	ListsMembers bool `json:"lists_members,omitempty"`
	// Redacts is set if the logs have no users' keys.
	Redacts bool `json:"redacts,omitempty"`
	// Profiling is set if the process serves profiles.
	Profiling bool `json:"profiling,omitempty"`
	// AuditFails is set if the last write to the audit trail has failed.
	AuditFails bool `json:"audit_fails,omitempty"`
	// LogBlocked is set while the destination of the log hangs or fails.
	LogBlocked bool `json:"log_blocked,omitempty"`
	// StartProblem is the reason why the process could not start again.
	StartProblem string `json:"start_problem,omitempty"`
}
