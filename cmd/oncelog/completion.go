package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// completion returns a function that completes a word with the names that ask returns. Without a
// cluster, there are none.
func completion(t *targets, ask func(context.Context, *client.Client) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		const patience = time.Second
		ctx, cancel := context.WithTimeout(cmd.Context(), patience)
		defer cancel()
		log, err := t.open(client.WithoutAwaitingNodes())
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		defer log.Close()
		names, err := ask(ctx, log)
		if err != nil {
			return nil, cobra.ShellCompDirectiveError
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeTopics completes the flag --topic of a command.
func completeTopics(cmd *cobra.Command, t *targets) {
	topics := func(ctx context.Context, log *client.Client) ([]string, error) {
		names, err := topicNames(ctx, log)
		return namesOf(names, func(name string) string { return flagtype.Join(name) }), err
	}
	if err := cmd.RegisterFlagCompletionFunc("topic", completion(t, topics)); err != nil {
		panic(err) // The command has no such flag.
	}
}

// onlyFirst makes a function complete only the first argument. others is for all later ones.
func onlyFirst(complete cobra.CompletionFunc, others cobra.ShellCompDirective) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, others
		}
		return complete(cmd, args, word)
	}
}

func topicNames(ctx context.Context, log *client.Client) ([]string, error) {
	topics, err := log.Topics(ctx)
	return namesOf(topics, topicName), err
}

func topicName(t oncelog.TopicStats) string { return t.Topic }

func namesOf[T any](items []T, name func(T) string) []string {
	names := make([]string, len(items))
	for i, item := range items {
		names[i] = name(item)
	}
	return names
}

// nodeNames returns the names of the cluster's nodes.
func nodeNames(ctx context.Context, log *client.Client) ([]string, error) {
	view, err := log.Cluster(ctx)
	return namesOf(view.Nodes, func(m oncelog.Member) string { return m.Name }), err
}
