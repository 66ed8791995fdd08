// Package launch describes how package cluster starts a node: its settings, its command line and its
// process's environment. It starts nothing itself.
package launch

import (
	"context"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
	"github.com/oncelog/oncelog/node/security"
)

// Spec configures one node. It stays the same when the node restarts.
type Spec struct {
	node.Config
	// Binary is the program to run, or "" for a node in this process.
	Binary string
	// File is a process's configuration file, or "".
	File    string
	LogPath string
	// Pprof is where a process serves its profiles, or "".
	Pprof string
	// Hosts is the network of the node and its clients, or nil for the system's.
	Hosts Hosts
	// Embed, if set, starts a node in this process together with a service. Both stop when ctx ends.
	Embed func(ctx context.Context, config node.Config) (Embedded, error)
}

// Embedded is a node that runs in this process.
type Embedded struct {
	// Wait returns when the node has ended, with the error of [node.Node.Run].
	Wait func() error
	// Crash ends the node as [node.Node.Crash] does.
	Crash func()
}

// ListenAddrs returns all addresses that the node and its proxy listen on. Unused ones are "".
func (s Spec) ListenAddrs() []string {
	return []string{s.HTTPAddr, s.RaftAddr, s.RaftAdvertise, s.GossipAddr, s.Pprof}
}

// ClientOptions returns the options that a client needs for the cluster's network and secret.
func (s Spec) ClientOptions() ([]client.Option, error) {
	var options []client.Option
	if s.Hosts != nil {
		options = append(options, client.WithDialer(s.Hosts(ClientHost).DialContext))
	}
	if s.Security.SecretFile == "" {
		return options, nil
	}
	secrets, err := security.Read(s.Security.SecretFile)
	if err != nil {
		return nil, err
	}
	authority := client.WithAuthority(secrets.APIAuthorities())
	return append(options, authority, client.WithToken(secrets[0].RootToken())), nil
}

// ServeArgs returns a node's command line, without the program.
func (s Spec) ServeArgs() []string {
	args := []string{
		"serve", "--name", s.Name, "--data-dir", s.DataDir,
		"--http-addr", s.HTTPAddr, "--raft-addr", s.RaftAddr, "--gossip-addr", s.GossipAddr,
	}
	add := func(flag, value string) {
		if value != "" {
			args = append(args, flag, value)
		}
	}
	add("--config", s.File)
	if s.BootstrapExpect > 0 {
		args = append(args, "--bootstrap-expect", strconv.Itoa(s.BootstrapExpect))
	}
	add("--join", strings.Join(s.Join, ","))
	if s.MaxVoters > 0 {
		add("--max-voters", strconv.Itoa(s.MaxVoters))
	}
	add("--failure-zone", s.FailureZone)
	add("--raft-advertise", s.RaftAdvertise)
	add("--raft-profile", string(s.RaftProfile))
	add("--index", strings.Join(s.Index, ","))
	add("--columns", strings.Join(s.Columns, ","))
	if s.BackupTo != nil {
		add("--backup-to", s.BackupTo.String())
		add("--backup-every", s.BackupEvery.String())
	}
	add("--cluster-secret-file", s.Security.SecretFile)
	if s.Security.PlainAPI {
		args = append(args, "--api-tls", "off")
	}
	if s.Security.Insecure {
		args = append(args, "--insecure")
	}
	add("--pprof-addr", s.Pprof)
	return args
}

// ServeEnvironment returns a node's environment. It has the settings that earlier programs would reject as flags.
func (s Spec) ServeEnvironment() []string {
	if s.DisableSlowHandover {
		return append(Environment(), "ONCELOG_DISABLE_SLOW_HANDOVER=true")
	}
	return Environment()
}

// Environment returns this process's environment without the variables that configure nodes.
func Environment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "ONCELOG_") })
}
