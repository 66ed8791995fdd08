package wire

import "github.com/oncelog/oncelog"

// AppendAudit appends the response to GET /audit.
func AppendAudit(dst []byte, a oncelog.Audit) ([]byte, error) { return appendDocument(dst, &a) }

// DecodeAudit decodes the text written by AppendAudit.
func DecodeAudit(text []byte) (oncelog.Audit, error) { return decode[oncelog.Audit](text) }
