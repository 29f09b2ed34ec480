/* Sets apart the code that an idle daemon without checks never runs, by the names in Rust's v0
   symbols. Linux maps the 64 KiB around each page that a process touches, so code that lay among the
   daemon's own would count as its memory. A name that no longer matches costs only that memory. */
SECTIONS
{
  /* What a waiting `quorate run` executes, which would otherwise be spread over the whole file. */
  .text.run : {
    *(.text._RNv*3cli3run* .text._RNv*3cli6client* .text._RNv*3cli5trust* .text.*11CommandSpec*)
    *(.text._RINv*7control*8Response*11deserialize* .text._RINv*19ContentDeserializer*Report*)
    *(.text._RINv*Report*19ContentDeserializer*)
  }
  .text.common : {
    *(.text.*19ContentDeserializer* .text.*15MapDeserializer* .text.*15SeqDeserializer*)
    *(.text.*10serde_core7private* .text.*ContentVisitor* .text.*7Visitor9visit_str*)
    *(.text.*3ser9to_writer* .text.*6rustix* .text.*signal_hook* .text.*6lexopt*)
    *(.text.*6system6cgroup* .text.*6system5timer* .text.*6system6procfs* .text.*7journal*)
    *(.text.*11SignalFlags* .text.*11ProcessTree* .text.*15ReadySupervisor* .text.*7of_peer*)
    *(.text.*12ResolvedPath* .text.*11AlarmReport* .text.*3std3ffi* .text.*4core3ffi* .text.*3std4path*)
    *(.text.*5stdio5Stdin* .text.*18default_read_exact* .text.*4char7methods* .text.*12slice_insert*)
    *(.text.*9index_mut* .text.*10SliceIndex* .text.*20copy_from_slice_impl* .text.*8split_at*)
    *(.text.*18alloc_impl_runtime* .text.*10ConvertVec* .text.*13with_capacity* .text.*8contains*)
    *(.text.*6Extend* .text.*7Flatten* .text.*3VechE* .text.*9from_elem* .text.*12trim_matches*)
    *(.text.*9PartialEq* .text.*Re*7Display3fmt* .text.*11RawVecInner* .text.*5slice4iter*5Split*)
  }
  /* Exceptions, since the first match counts: what every daemon runs of these modules, and small
     generic functions that the compiler merges under any one of their names. */
  .text.shared : {
    *(.text.*13drop_in_place* .text.*7raw_vec* .text.*5alloc5boxed*new_uninit* .text.*9drop_slow*)
    *(.text.*17crossbeam_channel* .text.*15serialize_entry* .text.*15next_value_seed*)
    *(.text._RIN*4core6option*11deserialize* .text.*5btree3map*4Iter* .text.*5btree8navigate*)
    *(.text.*5flags5parse* .text.*5flags4help4find* .text.*7Monitor5start* .text.*7Monitor5offer*)
    *(.text.*7Monitor4view* .text.*12ProbeContext3new* .text.*8recovery5renew* .text.*9listening*)
    *(.text.*10monitoring4read* .text.*6checks6notify* .text.*12answers_only* .text.*8adapters3map*)
    *(.text.*7Monitor9committed* .text._RNv*4core6option* .text._RNv*5alloc4sync* .text.*ThreadInfo*)
    *(.text.*17is_for_monitoring* .text._RNv*6poison5mutex* .text.*10from_pkcs8* .text.*4lock*12ObserverPool*)
  }
  .text.rarely : {
    *(.text.*7quorate3cli* .text.*5rcgen* .text.*6daemon4http* .text.*3fmt5Debug* .text.*12LittleEndian*)
    *(.text.*11visit_bytes* .text.*12ensure_state* .text.*2tz5parse*)
    *(.text.*10supervisor5hooks* .text.*10role_hooks* .text.*5hooks9scheduler* .text.*8workload6reaper*)
    *(.text.*14master_session* .text.*10HttpRouter* .text.*12run_messages* .text.*9observers*)
    *(.text.*7monitor* .text.*10monitoring* .text.*12monitor_link*)
    *(.text.*5setup8recovery* .text.*5setup4init* .text.*5setup4join* .text.*9yaml_edit5apply*)
    *(.text.*5tls12* .text.*11verify_cert* .text.*4ring3rsa* .text.*7suite_b* .text.*7aes_gcm*)
    *(.text.*7control*8Response*11deserialize* .text.*6Report*Visitor* .text.*Deserializer*Report*)
    *(.text.*BalancingContext* .text.*4sort*quicksort* .text.*4sort*5drift* .text.*11miniz_oxide*)
    *(.text._RN*5gimli4read* .text._RIN*5gimli4read* .text.*12backtrace_rs* .text.*14rustc_demangle*)
  }
}
INSERT AFTER .text;
