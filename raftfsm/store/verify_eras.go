package store

import (
	"fmt"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/raftfsm/internal/era"
	"github.com/oncelog/oncelog/raftfsm/store/internal/dedup"
	"github.com/oncelog/oncelog/raftfsm/store/internal/layout"
)

// eraAudit compares the dedup keys with the eras that describe them.
type eraAudit struct {
	topics []layout.Topic
	live   map[uint32]*auditedEra
}

type auditedEra struct {
	topic       uint32
	want, found era.Era
}

func newEraAudit(topics []layout.Topic) eraAudit {
	a := eraAudit{topics: topics, live: make(map[uint32]*auditedEra)}
	for id := range topics {
		for _, e := range topics[id].Eras.Live() {
			a.live[e.Number] = &auditedEra{topic: uint32(id), want: e}
		}
	}
	return a
}

// checkRecord checks that the horizon will cover a record's timestamp once its era is dropped.
func (a *eraAudit) checkRecord(id uint64, topic uint32, r layout.Record) error {
	eras := a.topics[topic].Eras
	number, isLive := eras.NumberAt(topic, id)
	// The first era may have events whose timestamps nobody has recorded.
	if !isLive || number < era.FirstNumber || r.Timestamp() <= a.live[number].want.Greatest {
		return nil
	}
	return fmt.Errorf("%w: event %d is dated after the greatest timestamp of its era", oncelog.ErrCorrupt, id)
}

// addKey counts an entry of the dedup index, and returns its topic. refusal is the hash of a refused event's entry.
func (a *eraAudit) addKey(k dedup.Key, v dedup.Value, refusal uint64) (topic uint32, err error) {
	if k.Topic < uint32(len(a.topics)) && a.topics[k.Topic].Eras == nil {
		return k.Topic, nil
	}
	e := a.live[k.Topic]
	if e == nil {
		return 0, fmt.Errorf("%w: dedup entry %x belongs to no topic and no live era", oncelog.ErrCorrupt, k.Encode())
	}
	if v.IsRefused() {
		e.found.AddRefusal(0, refusal)
		return e.topic, nil
	}
	if number, isLive := a.topics[e.topic].Eras.NumberAt(e.topic, v.ID); !isLive || number != k.Topic {
		return 0, fmt.Errorf("%w: the dedup entry of event %d is in the wrong era", oncelog.ErrCorrupt, v.ID)
	}
	e.found.AddEvent(0)
	return e.topic, nil
}

// compare returns an error unless each era had exactly the keys that it has recorded.
func (a *eraAudit) compare() error {
	for _, e := range a.live {
		hasRefusals := e.found.Refused == e.want.Refused && e.found.RefusalHash == e.want.RefusalHash
		if e.found.Stored != e.want.Stored || !hasRefusals && !e.want.NeedsSurvey {
			return fmt.Errorf("%w: an era of topic %q has recorded %d events and %d refusals, which its %d and %d keys don't match",
				oncelog.ErrCorrupt, a.topics[e.topic].Name, e.want.Stored, e.want.Refused, e.found.Stored, e.found.Refused)
		}
	}
	return nil
}

// liveKeys returns how many stored events still have their dedup keys.
func (s *summary) liveKeys() (keys uint64) {
	for i := range s.topics {
		keys += s.topics[i].Count - s.topics[i].ExpiredKeys()
	}
	return keys
}
