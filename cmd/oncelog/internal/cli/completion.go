package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/cmd/oncelog/internal/flagtype"
	"github.com/oncelog/oncelog/httpapi/client"
)

// Completion returns a function that completes a word with the names that ask returns. Without a
// cluster, there are none.
func Completion(t *Targets, ask func(context.Context, *client.Client) ([]string, error)) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		const patience = time.Second
		ctx, cancel := context.WithTimeout(cmd.Context(), patience)
		defer cancel()
		log, err := t.Open(client.WithoutAwaitingNodes())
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

// CompleteTopics completes the flag --topic of a command.
func CompleteTopics(cmd *cobra.Command, t *Targets) {
	topics := func(ctx context.Context, log *client.Client) ([]string, error) {
		names, err := TopicNames(ctx, log)
		return NamesOf(names, func(name string) string { return flagtype.Join(name) }), err
	}
	if err := cmd.RegisterFlagCompletionFunc("topic", Completion(t, topics)); err != nil {
		panic(err) // The command has no such flag.
	}
}

// OnlyFirst makes a function complete only the first argument. others is for all later ones.
func OnlyFirst(complete cobra.CompletionFunc, others cobra.ShellCompDirective) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, others
		}
		return complete(cmd, args, word)
	}
}

// TopicNames returns the names of the log's topics.
func TopicNames(ctx context.Context, log *client.Client) ([]string, error) {
	topics, err := log.Topics(ctx)
	return NamesOf(topics, TopicName), err
}

// TopicName returns the name of a topic, for [NamesOf].
func TopicName(t oncelog.TopicStats) string { return t.Topic }

// NamesOf returns the name of each item.
func NamesOf[T any](items []T, name func(T) string) []string {
	names := make([]string, len(items))
	for i, item := range items {
		names[i] = name(item)
	}
	return names
}
