import '../../tools/all-variants.ts'
import '../long/whole-stack.test.ts'
