package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// write is a request of some client that may have made a revision.
type write struct {
	request  model.EtcdRequest
	response model.MaybeEtcdResponse
	// For one of unknown outcome: whether it fits some revision, and whether the order has it.
	possible, used bool
}

// explanation has the writes in the order in which they took effect.
type explanation struct {
	order             []model.EtcdRequest
	revision          int64
	unknown, happened int
}

// explain finds the request behind each revision. etcd's validators need that order to judge watches and old reads,
// and take it from etcd's log files.
//
// An answer names its revision. For the other revisions, the witness's events tell which request fits. The witness is
// not trusted: the order has only requests that clients made, the model computes their effects, and the validators
// judge the witness like any other watch.
//
// Writes of unknown outcome that fit no revision are taken out of the reports. That is one of the outcomes which the
// model allows them, so no wrong history passes by it, and Porcupine need not try each at every place.
func explain(reports []report.ClientReport, witnessID int) (explanation, error) {
	var found explanation
	var all, compactions []model.EtcdRequest
	var unknown []*write
	answered, doubtful := map[int64][]*write{}, map[[2]int64]*write{}
	name := func(operation porcupine.Operation) [2]int64 {
		return [2]int64{int64(operation.ClientId), operation.Call}
	}
	for _, one := range reports {
		for _, operation := range one.KeyValue {
			next := &write{request: operation.Input.(model.EtcdRequest), response: operation.Output.(model.MaybeEtcdResponse)}
			all = append(all, next.request)
			switch failed := next.response.Error != ""; {
			case next.request.IsRead():
			case next.request.Type == model.Compact:
				// No event shows a compaction. At the end of the order it is left to Porcupine.
				if failed {
					compactions = append(compactions, next.request)
				}
			case failed:
				unknown, doubtful[name(operation)] = append(unknown, next), next
			case next.request.Type == model.LeaseGrant:
				// Ids are never used twice, and no lease expires, so an early grant changes no event.
				found.order = append(found.order, next.request)
			default:
				answered[next.response.Revision] = append(answered[next.response.Revision], next)
			}
		}
	}
	found.unknown = len(unknown) + len(compactions)

	// The only way to an empty state that knows all keys.
	state, err := model.NewReplay(all).StateForRevision(1)
	if err != nil {
		return found, err
	}
	for _, grant := range found.order {
		state, _ = state.Step(grant)
	}
	events, last := witnessed(reports, witnessID)
	for state.Revision < last {
		revision := state.Revision + 1
		cause := causeOf(state, events[revision], answered[revision], unknown)
		if cause == nil {
			return found, fmt.Errorf("no request explains revision %d, whose events are %+v", revision, events[revision])
		}
		if cause.response.Error != "" {
			found.happened++
		}
		cause.used, found.order = true, append(found.order, cause.request)
		state, _ = state.Step(cause.request)
	}
	found.order, found.revision = append(found.order, compactions...), last
	for at := range reports {
		reports[at].KeyValue = slices.DeleteFunc(reports[at].KeyValue, func(operation porcupine.Operation) bool {
			one := doubtful[name(operation)]
			return one != nil && !one.possible
		})
	}
	return found, nil
}

// witnessed returns the events of each revision by key, and the last revision.
func witnessed(reports []report.ClientReport, witnessID int) (map[int64]map[string]model.Event, int64) {
	events, last := map[int64]map[string]model.Event{}, int64(1)
	at := slices.IndexFunc(reports, func(one report.ClientReport) bool { return one.ClientID == witnessID })
	for _, watch := range reports[at].Watch {
		for _, response := range watch.Responses {
			for _, event := range response.Events {
				if events[event.Revision] == nil {
					events[event.Revision] = map[string]model.Event{}
				}
				events[event.Revision][event.Key], last = event.Event, max(last, event.Revision)
			}
		}
	}
	return events, last
}

// causeOf returns the write that leads from the state to the next revision, or nil.
func causeOf(state model.EtcdState, events map[string]model.Event, answered, unknown []*write) *write {
	for _, one := range answered {
		next, response := state.Step(one.request)
		if one.request.Type == model.Txn && next.Revision > state.Revision && model.Match(response, one.response) {
			return one
		}
	}
	// The answer to a revocation does not say whether it deleted anything. Puts have unique values, but several
	// deletions may fit; Porcupine gets them all.
	var cause *write
	for _, one := range slices.Concat(answered, unknown) {
		if one.used || (one.request.Type == model.Txn && one.response.Error == "") {
			continue
		}
		if next, _ := state.Step(one.request); len(events) > 0 && maps.Equal(changes(state, next), events) {
			one.possible = true
			if cause == nil {
				cause = one
			}
		}
	}
	return cause
}

func changes(before, after model.EtcdState) map[string]model.Event {
	events := map[string]model.Event{}
	for at, key := range before.Keys {
		switch value := after.KeyValues[at]; {
		case value == before.KeyValues[at]:
		case value == nil:
			events[key] = model.Event{Type: model.DeleteOperation, Key: key}
		default:
			events[key] = model.Event{Type: model.PutOperation, Key: key, Value: value.Value}
		}
	}
	return events
}
