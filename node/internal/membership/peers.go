package membership

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/oncelog/oncelog/internal/textfile"
)

// readPeers returns the servers in a recovery file. It accepts the format of raft.ReadConfigJSON, which
// can't read a file from Windows, and overlooks a second list and a misspelled non_voter.
func readPeers(path string) (c raft.Configuration, err error) {
	text, err := textfile.Read(path)
	if err != nil {
		return c, err
	}
	var peers []struct {
		ID       raft.ServerID      `json:"id"`
		Address  raft.ServerAddress `json:"address"`
		NonVoter bool               `json:"non_voter"`
	}
	var fields []map[string]any
	if err := json.Unmarshal(text, &peers); err != nil {
		if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
			err = fmt.Errorf("line %d: %w", 1+strings.Count(string(text[:syntax.Offset]), "\n"), err)
		}
		return c, fmt.Errorf(`%w; it must be a list such as [{"id": "…", "address": "10.0.0.1:7000"}]`, err)
	}
	_ = json.Unmarshal(text, &fields) // It's a list of objects, as the first call has shown.
	for i, peer := range peers {
		// Ignoring a field such as "nonvoter" would give the member a vote against the operator's intent.
		// Other fields are harmless notes, such as a node's name.
		for name := range fields[i] {
			lower := strings.ToLower(name) // Unmarshal ignores case, too
			if lower != "non_voter" && strings.Contains(lower, "vot") || lower == "suffrage" {
				return c, fmt.Errorf(`unknown field %q; to remove a member's vote, write "non_voter": true`, name)
			}
		}
		server := raft.Server{Suffrage: raft.Voter, ID: peer.ID, Address: peer.Address}
		if peer.NonVoter {
			server.Suffrage = raft.Nonvoter
		}
		c.Servers = append(c.Servers, server)
	}
	return c, checkPeers(c.Servers)
}

// checkPeers returns an error unless Raft can use the servers as its configuration.
func checkPeers(servers []raft.Server) error {
	ids, addresses, hasVoter := make(map[raft.ServerID]bool), make(map[raft.ServerAddress]bool), false
	for i, s := range servers {
		switch {
		case s.ID == "":
			return fmt.Errorf("member %d has an empty id", i+1)
		case s.Address == "":
			return fmt.Errorf("%s has an empty address", s.ID)
		case ids[s.ID]:
			return fmt.Errorf("duplicate ID %s", s.ID)
		case addresses[s.Address]:
			return fmt.Errorf("duplicate address %s", s.Address)
		}
		ids[s.ID] = true
		addresses[s.Address] = true
		hasVoter = hasVoter || s.Suffrage == raft.Voter
	}
	if !hasVoter {
		return errors.New("it must name at least one voter")
	}
	return nil
}
