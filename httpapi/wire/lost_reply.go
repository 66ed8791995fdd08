package wire

// lostReplyDocument isn't strict, so that a request with unknown fields keeps working.
type lostReplyDocument struct {
	Topic *requiredText `json:"topic"`
}

// LostReply decodes the body of POST /test/lose-next-reply. It returns "" if the body names no topic.
func (d *Decoder) LostReply(text []byte) (topic string, err error) {
	var doc lostReplyDocument
	err = d.request("loss", text, &doc, func() error {
		if doc.Topic == nil {
			return nil
		}
		topic = string(*doc.Topic)
		if topic == "" {
			d.errors.addAt("/topic", "must not be empty; leave it out for any topic")
		}
		return nil
	})
	return topic, err
}
