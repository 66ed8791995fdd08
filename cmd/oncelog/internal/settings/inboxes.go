package settings

import (
	"maps"
	"slices"

	"github.com/oncelog/oncelog/httpapi/inbox"
)

// InboxTable is the table in the configuration file that contains a table for each inbox.
const InboxTable = "inbox"

// The settings of an inbox.
const (
	InboxScheme     = "scheme"
	InboxSecretFile = "secret-file"
	InboxTopic      = "topic"
)

// readInboxes returns the inboxes in a configuration file, sorted by name.
func readInboxes(file *settingsFile) ([]inbox.Inbox, error) {
	table, ok := file.settings[InboxTable]
	if !ok {
		return nil, nil
	}
	tables, ok := table.(map[string]any)
	if !ok {
		return nil, file.wrong(file.lineOf(InboxTable), "%s: must be a table for each inbox, such as [inbox.github]", InboxTable)
	}
	var inboxes []inbox.Inbox
	for _, name := range slices.Sorted(maps.Keys(tables)) {
		box, err := readInbox(file, name, tables[name])
		if err != nil {
			return nil, err
		}
		inboxes = append(inboxes, box)
	}
	return inboxes, nil
}

func readInbox(file *settingsFile, name string, table any) (inbox.Inbox, error) {
	box, place := inbox.Inbox{Name: name}, InboxTable+"."+name
	settings, ok := table.(map[string]any)
	if !ok {
		return box, file.wrong(file.lineOf(InboxTable, name), "%s: must be a table: [%s]", place, place)
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, ok := settings[key].(string)
		switch key {
		case InboxScheme:
			box.Scheme = inbox.Scheme(value)
		case InboxSecretFile:
			box.SecretFile = value
		case InboxTopic:
			box.Topic = value
		default:
			return box, file.wrong(file.lineOf(InboxTable, name, key), "%s: unknown setting %q; there are %s, %s and %s",
				place, key, InboxScheme, InboxSecretFile, InboxTopic)
		}
		if !ok {
			return box, file.wrong(file.lineOf(InboxTable, name, key), "%s: %s: must be a string", place, key)
		}
	}
	if err := box.Check(); err != nil {
		return box, file.wrong(file.lineOf(InboxTable, name), "%s: %w", place, err)
	}
	return box, nil
}
