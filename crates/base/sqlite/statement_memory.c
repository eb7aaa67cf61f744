/*
** Counts what a client's statement allocates. build.rs inserts this file into its copy of sqlite3.c, and adds the calls.
** A statement runs on one thread, so the count belongs to the thread.
*/

/* `Account` in crates/base/src/functions/memory.rs. */
struct SynclineMemory {
  i64 nLimit;    /* 0 while no client's statement runs */
  i64 nUsed;
  int isExceeded;
};
static _Thread_local struct SynclineMemory synclineMemory;

/* After a refusal, SQLite needs some memory to undo the statement. */
#define SYNCLINE_UNDO_BYTES (16<<20)

struct SynclineMemory *syncline_memory(void){
  return &synclineMemory;
}

int syncline_has_memory(i64 nByte){
  if( synclineMemory.nLimit==0 || synclineMemory.nUsed+nByte<=synclineMemory.nLimit ) return 1;
  synclineMemory.isExceeded = 1;
  synclineMemory.nLimit += SYNCLINE_UNDO_BYTES;
  return 0;
}

static SQLITE_NOINLINE void *synclineMalloc(int nByte){
  void *p = syncline_has_memory(nByte) ? sqlite3GlobalConfig.m.xMalloc(nByte) : 0;
  if( p ) synclineMemory.nUsed += sqlite3MallocSize(p);
  return p;
}

static SQLITE_NOINLINE void *synclineRealloc(void *pOld, int nOld, int nNew){
  void *p = syncline_has_memory(nNew - nOld) ? sqlite3GlobalConfig.m.xRealloc(pOld, nNew) : 0;
  if( p ) synclineMemory.nUsed += sqlite3MallocSize(p) - nOld;
  return p;
}

static SQLITE_NOINLINE void synclineFree(void *p){
  synclineMemory.nUsed -= sqlite3MallocSize(p);
  sqlite3GlobalConfig.m.xFree(p);
}

