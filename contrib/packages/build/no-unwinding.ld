/* Discards the tables for unwinding. Nothing reads them: a panic aborts, and a stripped binary prints no backtrace.
   The compiler still emits them for most functions. The startup code refers to its own few bytes, which therefore stay. */
SECTIONS {
    /DISCARD/ : {
        *(EXCLUDE_FILE(*crtbegin*.o *crtend*.o) .eh_frame)
        *(.gcc_except_table .gcc_except_table.*)
    }
}
INSERT AFTER .text;
