package wire

// The outcomes of a nightly backup.
const (
	backupSaved  = "saved"
	backupFailed = "failed"
)

type backupReportDocument struct {
	Outcome string `json:"outcome"`
	strict
}

// AppendBackupReport appends the body of the request that reports the outcome of a nightly backup.
func AppendBackupReport(dst []byte, saved bool) []byte {
	doc := backupReportDocument{Outcome: backupFailed}
	if saved {
		doc.Outcome = backupSaved
	}
	return appendText(dst, &doc)
}

// BackupReport decodes the body of the request, as strictly as events.
func (d *Decoder) BackupReport(text []byte) (saved bool, err error) {
	var doc backupReportDocument
	err = d.request("request", text, &doc, func() error {
		if doc.Outcome != backupSaved && doc.Outcome != backupFailed {
			d.errors.addAt("/outcome", `must be "saved" or "failed"`)
		}
		return nil
	})
	return doc.Outcome == backupSaved, err
}
