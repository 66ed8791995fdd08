package main

import (
	"maps"
	"os"
	"slices"

	"github.com/oncelog/oncelog/httpapi/inbox"
)

// inboxTable is the table in the configuration file that contains a table for each inbox.
const inboxTable = "inbox"

// The settings of an inbox.
const (
	inboxScheme     = "scheme"
	inboxSecretFile = "secret-file"
	inboxTopic      = "topic"
)

// readInboxes returns the inboxes in a configuration file, sorted by name.
func readInboxes(file *settingsFile) ([]inbox.Inbox, error) {
	table, ok := file.settings[inboxTable]
	if !ok {
		return nil, nil
	}
	tables, ok := table.(map[string]any)
	if !ok {
		return nil, file.wrong(inboxTable, "%s: must be a table for each inbox, such as [inbox.github]", inboxTable)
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
	box, place := inbox.Inbox{Name: name}, inboxTable+"."+name
	settings, ok := table.(map[string]any)
	if !ok {
		return box, file.wrong(place, "%s: must be a table: [%s]", place, place)
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		value, ok := settings[key].(string)
		switch key {
		case inboxScheme:
			box.Scheme = inbox.Scheme(value)
		case inboxSecretFile:
			box.SecretFile = value
		case inboxTopic:
			box.Topic = value
		default:
			return box, file.wrong(place+"."+key, "%s: unknown setting %q; there are %s, %s and %s",
				place, key, inboxScheme, inboxSecretFile, inboxTopic)
		}
		if !ok {
			return box, file.wrong(place+"."+key, "%s: %s: must be a string", place, key)
		}
	}
	if err := box.Check(); err != nil {
		return box, file.wrong(place, "%s: %w", place, err)
	}
	return box, nil
}

// checkInbox reports who can read the secret of an inbox. The settings of the inbox were checked
// before.
func (d *doctor) checkInbox(box *inbox.Inbox) finding {
	check := "inbox " + box.Name
	info, err := os.Stat(box.SecretFile)
	if err != nil {
		return found(findingFailure, check, "%v", err)
	}
	if err := d.checkReadable(box.SecretFile); err != nil {
		return found(findingFailure, check, "%v", err)
	}
	warning := box.Warning()
	switch {
	case info.Mode()&0o007 != 0:
		return found(findingWarning, check, "every user of this machine can read %s: chmod o= removes that",
			box.SecretFile)
	case warning != "":
		return found(findingWarning, check, "%s", warning)
	}
	return found(findingOK, check, "%s, secret in %s", box.Scheme, box.SecretFile)
}
