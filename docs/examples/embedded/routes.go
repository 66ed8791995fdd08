package main

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/oncelog/oncelog"
	"github.com/oncelog/oncelog/httpapi/client"
	"github.com/oncelog/oncelog/node"
)

// order is what the shop shows about an order.
type order struct {
	Cart      json.RawMessage `json:"cart"`
	Confirmed bool            `json:"confirmed"`
}

// orders is the state that each replica keeps in memory. It has each order by its id.
type orders map[string]order

func (all *orders) apply(r oncelog.Record) {
	if *all == nil {
		*all = make(orders)
	}
	o, exists := (*all)[r.EventID]
	switch {
	case r.Topic == "order":
		(*all)[r.EventID] = order{Cart: r.Payload}
	case exists: // The order itself may have been erased.
		o.Confirmed = true
		(*all)[r.EventID] = o
	}
}

type routes struct {
	node   *node.Node
	events *client.Client
	orders *client.View[orders]
}

func newRoutes(n *node.Node, events *client.Client) http.Handler {
	// The view only looks up single orders, so it keeps working after retention has removed old ones.
	query := oncelog.Query{Topics: []string{"order", "confirmed"}, Partial: true}
	h := routes{n, events, client.NewView(events, query, (*orders).apply)}
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /orders/{id}", h.put)
	mux.HandleFunc("GET /orders/{id}", h.get)
	mux.HandleFunc("GET /ready", h.ready)
	return http.TimeoutHandler(mux, timeout, "the shop is unavailable; please retry\n")
}

// put takes an order. A retry with the same id is safe, at any replica.
func (h routes) put(w http.ResponseWriter, r *http.Request) {
	cart, err := io.ReadAll(http.MaxBytesReader(w, r.Body, 64<<10))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	placed := oncelog.Event{Topic: "order", EventID: r.PathValue("id"), Source: "shop", Timestamp: time.Now(), Payload: cart}
	switch _, err := h.events.Publish(r.Context(), placed); {
	case errors.Is(err, oncelog.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	case errors.Is(err, oncelog.ErrConflict):
		http.Error(w, "another order has this id", http.StatusConflict)
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	default:
		w.WriteHeader(http.StatusNoContent)
	}
}

// get shows an order that any replica has taken.
func (h routes) get(w http.ResponseWriter, r *http.Request) {
	var found order
	var exists bool
	switch err := h.orders.Read(r.Context(), func(all *orders) { found, exists = (*all)[r.PathValue("id")] }); {
	case err != nil:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	case !exists:
		http.NotFound(w, r)
	default:
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(found) // It only fails if the client has left.
	}
}

// ready tells a load balancer whether the node can serve, and the view has loaded all orders.
func (h routes) ready(w http.ResponseWriter, r *http.Request) {
	err := h.node.Ready(r.Context())
	if err == nil {
		err = h.orders.Read(r.Context(), nil)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
