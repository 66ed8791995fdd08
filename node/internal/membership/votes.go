package membership

// Placement is what a node's settings say about its vote. It travels in the status, because 0.14.0 rejects
// gossip metadata with a new field.
type Placement struct {
	// MaxVoters is 0 on a node that must have a vote to be ready, unless it's NonVoting.
	MaxVoters int    `json:"max_voters,omitzero"`
	Zone      string `json:"zone,omitzero"`
	NonVoting bool   `json:"non_voting,omitzero"`
}
