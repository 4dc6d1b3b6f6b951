/* The layout of the shim. Its beginning is the address `SHIM` of the kernel model. */
EXTERN(reenact_enter)
SECTIONS {
  . = 0x670000000000;
  .code : {
    KEEP(*(.text.enter))
    *(.text .text.*)
    *(.rodata .rodata.* .data.rel.ro .data.rel.ro.* .got .got.*)
  }
  /* Calls from here come back to the shim. The code before is exempt. */
  . = ALIGN(16);
  reenact_own_end = .;
  .gate : { *(.text_gate) }
  .data : ALIGN(4096) {
    *(.data .data.*)
    *(.bss .bss.* COMMON)
    . = ALIGN(4096);
    /* Behind the zeros, so the linker writes them into the file. */
    QUAD(0)
  }
  reenact_end = .;
  /DISCARD/ : { *(.comment) *(.note*) *(.eh_frame*) *(.gcc_except_table*) *(.debug*) }
}
