import '../../../tools/all-variants.ts'
import '../long/heap.test.ts'
